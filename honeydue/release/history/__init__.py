"""What was deployed: releases, their revisions, and how Pulumi's state stores them."""
