"""Recognizes a secret in a plaintext setting, for validation, `ops init` and the output."""

import re
from typing import Final

from honeydue.config.models.base import Place

PUBLIC: Final = "NEXT_PUBLIC_"
"""Next.js writes these variables into its pages when it is built."""
SECRET_NAME: Final = (
    r"(?i:pass(?:word|wd|phrase)?|pwd|pw\b|pin\b|secret|token|key|credential|dsn|salt|pepper|hook"
    r"|auth(?!or\b)(?:orization)?|private|licen[sc]e|login$|verify$|signature|\b(?:pat|sig|hmac)\b)"
)
HARMLESS_WORD: Final = (
    r"[A-Za-z][a-z]{0,19}(?:[A-Z][a-z]{2,15}|URL|ID)*|[A-Z]{1,16}|[A-Za-z]{1,5}\d{1,3}"
    r"|\d{1,8}(?:[a-z]{0,2}|[KMG]i?B?)|[a-z]\d[a-z]"
)
"""Matches a natural-language word or a small number, but not a generated secret."""
REFERENCE: Final = r"\$\(\w+\)|\$\{?[A-Z_][A-Z0-9_]*\b\}?|%?\{[\w.]+\}|%s\b"
"""Matches what Kubernetes, a shell or a template replaces with a value."""

_ONLY_FOR_SECRETS: Final = (
    r"(\bpass|pass(word|wd|phrase)|pwd|secret|token|(api|secret|private|access|master) ?key)[ \d]*$"
)
"""Matches the names whose value is a secret even if it is an ordinary word."""
_ABOUT_A_SECRET: Final = (
    r"publi[cs]|(site|anon) ?key|(\bid|clientid|path|file|dir|name|user|host|domain|audience"
    r"|tenant|bucket|prefix|fingerprint|provider|backend|class|hasher|cipher|algorithm)s?$"
)
_NO_SECRET: Final = (
    r"(?i)|-?[\d.]+[kmsh]?|true|false|yes|no|on|off|none|auto|(en|dis)abled|[a-z.-]+:\d+|arn:\S+"
    r"|[~.]?/[\w./-]*\.\w+|[\w./-]+\.(pem|key|json)"  # a file
)
_PASSWORD: Final = (
    r"://[^/\s:\[?]*:(?!\d+[/,?])([^\s@]{1,256})@"  # in a URL
    r"|:([^\s@]{1,256})@tcp\("  # in Go's form for MySQL
    r"|(?i:password=|pwd=|requirepass )['\"]?([^\s&;'\"]+)"  # in a DSN, a query or a command
)
_CREDENTIAL: Final = r"PRIVATE KEY-----|\b(sk_live|gh[opsu]|github_pat|glpat|xox[bp])[_-]\w{10}"
_PAIR: Final = r"(?<![\w.-])([\w.-]+)\"?(?: ?=|: |:(?=\")) ?[\"']?(?=((?:\w+ )?[^\s&;,\"']{1,256}))"
"""Matches `name=value` and `name: value` inside a text."""


def is_secret(name: str, text: str) -> bool:
    """Return True if a variable's value very probably is a secret, or contains one."""
    if name.startswith(PUBLIC):
        return False
    passwords = ["".join(groups) for groups in re.findall(_PASSWORD, text)]
    if any(not re.fullmatch(f"{REFERENCE}|true|false", password) for password in passwords):
        return True
    # A generated password can have `$A` or `%s` by chance.
    points_elsewhere = re.search(rf"^[~.]?/[\w./-]*$|://|\$[({{]\w+[)}}]|^({REFERENCE})$", text)
    is_literal = not (points_elsewhere or re.fullmatch(_NO_SECRET, text))
    if re.search(_CREDENTIAL, text) or (is_literal and re.search(_ONLY_FOR_SECRETS, _words(name))):
        return True
    pairs = [(name, text), *re.findall(_PAIR, text)]
    return any(_is_generated_secret(_words(key), value) for key, value in pairs)


def _words(name: str) -> str:
    """Return `smtp pass` for both SMTP_PASS and smtpPass."""
    return re.sub(r"[\W_]+|(?<=[a-z])(?=[A-Z])", " ", name).lower()


def _is_generated_secret(name: str, text: str) -> bool:
    is_secret_name = re.search(rf"{SECRET_NAME}s?\d*\b", name)
    if not is_secret_name or re.search(_ABOUT_A_SECRET, name) or re.fullmatch(_NO_SECRET, text):
        return False
    path = "" if "hook" in name else r"\S*"  # Only a webhook's path is its own password.
    text = re.sub(rf"://[^\s@/]*(/{path}|$)|{REFERENCE}", " ", text)
    words = re.findall(r"[A-Za-z0-9]{10,}", text)
    return not all(re.fullmatch(HARMLESS_WORD, word) for word in words)


def has_a_secret(place: Place, value: object) -> bool:
    """Like `is_secret`, for any single setting. Most have no name that says what they hold."""
    is_named = place[-2:-1] in (("environment",), ("args",), ("customRequestHeaders",))
    return isinstance(value, str) and is_secret(str(place[-1]) if is_named else "", value)
