"""Builds or simulates the application's images in a rehearsal.

The stack settings specify a local registry and a commit of `.rehearsal/app`. Scripts on the
rehearsal's PATH replace `docker` and `trivy`.

By default nothing is built: an image is a digest of the service's files in a fake registry. With
IMAGES=1, `docker` uses the real buildx, BuildKit and Gitea, and images are scanned if trivy is
installed.
"""

import os
import shlex
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from rehearsal import serve
from rehearsal.home import EXAMPLE, Home, RehearsalError, replace_file
from rehearsal.kubelet.router import missing_for_policies
from rehearsal.registry.service import Forge, why_not
from rehearsal.tools import binaries, cache

PROGRAMS: Final = ("docker", "trivy")

FAKE_DOCKER: Final = """\
#!/bin/sh
# Nothing is built or scanned: `make rehearse IMAGES=1` does it for real.
# docker buildx build <context> [--target <stage>] [--file <Dockerfile>] …
#   --output …name=<image>:<commit>,… --metadata-file <file>
[ "$2" = build ] || exit 0
case "$DOCKER_AUTH_CONFIG" in *assword*)
  echo 'DOCKER_AUTH_CONFIG: json: unknown field "password"' >&2
  exit 1 # as the real one
esac
stage= own=. shared= arguments=$(echo "$*" | grep -o -e '--build-arg=[^ ]*')
if [ "$4" = --target ]; then
  stage=$5 dockerfile=$3/Dockerfile
  [ "$6" = --file ] && dockerfile=$7
  grep -qiE "^FROM .* AS $stage[[:space:]]*$" "$dockerfile" || {{
    echo "ERROR: failed to solve: target stage \\"$stage\\" could not be found" >&2
    exit 1
  }}
fi
case "$*" in *--call=outline*) # It lists the whole file. Only the real one knows the stages.
  [ "$4" = --file ] && dockerfile=$5
  names=$(sed -n 's/^[[:space:]]*[Aa][Rr][Gg][[:space:]]//p' "$dockerfile" | tr -s ' \\t\\r' '\\n')
  secrets=$(grep -oE -e '--mount=[^ ]*secret[^ ]*' "$dockerfile" | sed 's/.*[=,]id=//; s/,.*//')
  as_json() {{ echo "$1" | sed 's/=.*//; s/.*/{{"name": "&"}}/' | paste -sd,; }}
  echo "{{\\"args\\": [$(as_json "$names")], \\"secrets\\": [$(as_json "$secrets")]}}"
  exit
esac
# A stage with a folder of its own is built as the sample's are.
if [ -n "$stage" ] && [ -d "$3/$stage" ]; then
  own=$stage shared="go.mod internal"
  grep -rqs NEXT_PUBLIC_ "$3/$own" || arguments=$(echo "$arguments" | grep -v NEXT_PUBLIC_)
fi
files=$(cd "$3" && find $shared "$own" -type f -exec sha256sum {{}} + 2>/dev/null | sort)
digest=sha256:$(echo "$stage $files $arguments" | sha256sum | cut -c1-64)
mkdir -p {folder}
grep -rhoE 'panic[(]|rehearsal: .*' "$3/$own" | head -1 >{folder}/"$digest.failure"
for file; do
  case "$file" in *name=*)
    image=${{file#*name=}} image=${{image%%,*}} image=${{image##*/}}
    mkdir -p {folder}/"${{image%:*}}"
    printf %s "$digest" >{folder}/"${{image%:*}}/${{image#*:}}"
  esac
done
echo "{{\\"containerimage.digest\\": \\"$digest\\"}}" >"$file"
"""
# The base images of the application cannot be fetched without a network: `scratch`, and a Go image
# of this machine, take their place.
REAL_DOCKER: Final = """\
#!/bin/sh
shift # docker buildx … is the real buildx
[ "$1" = build ] && set -- "$@" {arguments}
BUILDX_CONFIG={configuration} exec {buildx} "$@"
"""


def prepare(home: Home) -> None:
    """Create the sample application's git checkout and fake `docker` and `trivy` scripts.

    An existing checkout or script is left unchanged.
    """
    make_checkout(EXAMPLE, app_folder(home))
    for name in PROGRAMS:
        if not (home.programs / name).exists():
            simulated = FAKE_DOCKER.format(folder=shlex.quote(str(fake_registry(home))))
            replace_file(home.programs / name, simulated, 0o755)


def turn_on(home: Home) -> None:
    """Switch the rehearsal from simulated to real container images, until `make reset`.

    Start the local image registry and BuildKit, and wait until both are ready.
    """
    states = (home.state / ".pulumi" / "stacks").rglob("*.json")
    if not is_on(home) and any("command:local:Command" in file.read_text() for file in states):
        raise RehearsalError(
            "cannot switch to real images: this rehearsal is already deployed with simulated ones\n"
            "  fix: make reset && make rehearse IMAGES=1"
        )
    if reason := why_not():
        raise RehearsalError(reason)
    if module := missing_for_policies():
        print(f"network policies are not enforced: missing kernel module {module}", flush=True)
    cache.make(*binaries.IMAGES)
    serve.ensure_registry(home)
    write_docker(home, Forge(home, serve.REGISTRY_PORT).build_args)
    os.environ.update(serve.addresses(home))  # Pulumi uses the real registry from now on
    if trivy := home.system_binary("trivy"):
        replace_file(home.programs / "trivy", f'#!/bin/sh\nexec {shlex.quote(trivy)} "$@"\n', 0o755)
    else:
        print("images will not be scanned: trivy is not installed", flush=True)


def write_docker(home: Home, build_args: Mapping[str, str]) -> None:
    """Replace the fake `docker` with a script that runs buildx, adding `build_args` to builds."""
    arguments = [f"--build-arg={name}={value}" for name, value in build_args.items()]
    docker = REAL_DOCKER.format(
        arguments=shlex.join(arguments),
        configuration=shlex.quote(str(home.registry / "buildx")),
        buildx=shlex.quote(str(binaries.REGISTRY.bin / "docker-buildx")),
    )
    replace_file(home.programs / "docker", docker, 0o755)


def is_on(home: Home) -> bool:
    return serve.place(home).registry is not None


def app_folder(home: Home) -> Path:
    return home.root / "app"


def fake_registry(home: Home) -> Path:
    """Return the data directory of the fake registry (rehearsal/registry/fake.py)."""
    return home.clouds / "images"


def release(home: Home) -> str:
    """Return the sample application's current commit."""
    return head(app_folder(home))


def head(folder: Path) -> str:
    words = ("git", "-C", str(folder), "rev-parse", "--short=7", "HEAD")
    return subprocess.run(words, capture_output=True, text=True, check=True).stdout.strip()


def make_checkout(source: Path, folder: Path) -> None:
    """Create a git repository from the files in `source`, unless it exists.

    The first commit is reproducible, because Pulumi.rehearsal.yaml refers to its hash.
    """
    if (folder / ".git").is_dir():
        return
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(source, folder, ignore=shutil.ignore_patterns("__pycache__"))
    _git(folder, "init", "--initial-branch=main")
    _commit(folder, "The example application")


def commit(home: Home, message: str) -> None:
    """Commit all files in the application's checkout."""
    _commit(app_folder(home), message)


def _commit(folder: Path, message: str) -> None:
    _git(folder, "add", "--all")
    _git(folder, "commit", "--allow-empty", "--no-gpg-sign", "--message", message)


def _git(folder: Path, *words: str) -> None:
    author = {"NAME": "honeyDue", "EMAIL": "rehearsal@honeydue.test", "DATE": "2026-11-01T00:00Z"}
    who = {f"GIT_{role}_{k}": v for role in ("AUTHOR", "COMMITTER") for k, v in author.items()}
    # The operator's own hooks and ignored files would change the commit hash.
    no_settings = dict.fromkeys(("GIT_CONFIG_GLOBAL", "GIT_CONFIG_SYSTEM"), os.devnull)
    done = subprocess.run(
        ["git", *words], cwd=folder, env=os.environ | who | no_settings,
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    if done.returncode:
        raise RehearsalError(f"`git {words[0]}` failed: {done.stderr.strip()}\n  fix: make reset")
