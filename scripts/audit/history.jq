# The revisions in an export of Pulumi's state, oldest first, including those of killed runs.
# A run saves its revision several times, in different resources. The highest sequence is the newest.
def revisions:
  [.deployment.resources[].outputs | .input? // . | objects | select(.revisions)]
  | sort_by(.sequence)
  | INDEX(.[].revisions[] | fromjson; .number)
  | [.[]]
  | sort_by(.number);
