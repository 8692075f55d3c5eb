"""Reports the operator's own resources that wait for `pulumi up`, in status and a rebuild."""

from honeydue import suggest
from honeydue.advice import advise
from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.clients.pulumi.state import State
from honeydue.config import changes
from honeydue.config.release_settings import release_of
from honeydue.health.findings import Finding, warning_about
from honeydue.release.history.history import History


def warn_of_own_resources(state: State, history: History, file: changes.Config) -> Finding:
    """Return the warning that the operator's own resources are missing, or may have failed.

    Only `pulumi up` applies them. It also deploys the stack file, so it is advised only if that has
    the deployed release.
    """
    cause = "the last update failed after the deploy, so your resources may be out of date"
    if missing := ", ".join(state.missing_own_resources):
        cause = f"after a failed update or a rebuild, these are missing: {sanitize(missing)}"
    fix = f"to apply them: {suggest.pulumi('up')}"
    if changes.difference(release_of(history.config), release_of(file)):
        cause += ". Applying them would also deploy the changes in the stack file"
        fix = f"to review the changes: {suggest.pulumi('preview')}"
    return warning_about("your own resources", "not applied", cause, advise(fix))
