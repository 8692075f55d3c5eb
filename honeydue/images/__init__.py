"""From a commit to the digests of its images."""
