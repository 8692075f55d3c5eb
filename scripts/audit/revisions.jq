# Prints all revisions as JSON. docs/reference/deploys.md describes their fields.
include "scripts/audit/history";

revisions
