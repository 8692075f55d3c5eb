"""Recognizes a secret in a plaintext setting, for validation, `ops init` and the output.

A value is a secret if it has a URL's password or a private key, if it looks generated, or if its
name says that it is a password, secret or token. The same goes for each `name=value` inside it.
A false alarm costs one line in `honeydue:public`, so only the common exceptions are here.
"""

import re
from collections.abc import Collection
from typing import Final

from honeydue.config.models.base import Place
from honeydue.config.models.texts import texts_in

PUBLIC_PREFIXES: Final = ("NEXT_PUBLIC_", "VITE_", "PUBLIC_", "EXPO_PUBLIC_")
"""Frameworks compile these variables into the code that every visitor gets."""

# Names. These patterns see `smtp pass` for both SMTP_PASS and smtpPass.

_NAMES_A_SECRET: Final = re.compile(
    r"""( pass(word|wd|phrase) | \b(require)?pass | pwd | secret | token  # smtp password 2
        | (api|secret|private|access|master|encryption|signing)\ ?key     # stripe api key
        ) [\ \d]* $""",
    re.VERBOSE,
)
HINTS_AT_A_SECRET: Final = (
    r"(?i:pass(?:word|wd|phrase)?|pwd|pw\b|pin\b|secret|token|key|credential|dsn|salt|pepper|hook"
    r"|auth(?!or\b)(?:orization)?|private|licen[sc]e|login$|verify$|signature|\b(?:pat|sig|hmac)\b)"
)
"""Matches in `cache key` and `slack webhook`, whose values may or may not be secrets."""
_NAMES_AN_ID: Final = re.compile(
    r"""publi[cs] | (site|anon)\ ?key                               # stripe publishable key
      | ( \b(s?id|sha|commit|release|version|digest) | clientid     # oauth client id
        | path | file | dir | name | user | host | domain | bucket  # tls key file
        | audience | tenant | prefix | fingerprint | hasher
        ) s? $""",
    re.VERBOSE,
)
_UPSTREAMS: Final = ("proxy pass", "cgi pass", "uwsgi pass", "grpc pass", "memcached pass")
"""In nginx, these name an address such as `backend:8000`, and no password."""

# Values

REFERENCE: Final = r"\$\(\w+\)|\$\{?[A-Z_][A-Z0-9_]*\b\}?|%?\{[\w.]+\}|%s\b"
"""Matches `$(A)`, `${A}`, `$A`, `{a}` and `%s`, which Kubernetes, a shell or a template fills."""
HARMLESS_WORD: Final = r"""(?x:
      [A-Za-z][a-z]{0,19} (?:[A-Z][a-z]{2,15}|URL|ID)*  # word, camelCaseURL
    | [A-Z]{1,16} | [A-Za-z]{1,5}\d{1,3} | [a-z]\d[a-z] # WORD, sha256, k8s
    | \d{1,8} (?:[a-z]{0,2}|[KMG]i?B?)                  # 8080, 15m, 2Gi
)"""
_PASSWORD_IN_A_URL: Final = re.compile(
    r"""://[^/\s:\[?]* :(?!\d+[/,?]) ([^\s@]{1,256}) @  # postgres://app:hunter2@db
      | :([^\s@]{1,256}) @tcp\(                         # app:hunter2@tcp(db), in Go
      | [?&](?:password|pwd)= ([^\s&;'"]+)              # jdbc:postgresql://db?password=hunter2""",
    re.VERBOSE | re.IGNORECASE,
)
_IS_NO_PASSWORD: Final = re.compile(
    rf"""{REFERENCE} | .*\$[({{]\w+[)}}].*           # a reference: Bearer $(TOKEN)
      | \$[({{]\w+([\s:].*)? | [a-z_.]+[(\[]         # code: $(cat file), os.getenv(
      | [{{`].* | [|>]-?                             # a template, or a section of YAML
      | [~.]?/[\w./-]* | [\w./-]+\.(pem|key|json)    # a path
      | .*://.*                                      # a URL
      | (?i: true|false|yes|no|on|off|none|null|auto|(en|dis)abled| )  # a switch, or nothing
      | -?\d{{1,3}} | (\d{{1,5}}(ms|[smhdk]))+       # a small number, or a duration: 1h30m""",
    re.VERBOSE | re.DOTALL,
)
_PUBLIC_PART: Final = re.compile(
    r"""-----BEGIN[^-]+-----[^-]+ | \b(ssh|ecdsa)-\S+\ AAAA\S+     # a certificate, a public key
      | \bsha\d{3}[:-][\w+/=]+                                     # a digest
      | (?<=://)[\w.-]+(?![^\s/]*@)                                # a URL's host
      | (?<![\w.-]) [a-z0-9.-]+\.[a-z]{2,6} (?![\w.-])             # any other host
      | (?<!\S) [~.]?/[\w./-]*\.[a-z]\w{1,3} (?!\S)                # /keys/Key_86R5D9Z3HL.p8
      | \b(arn:|pk_|price_|prod_)\S+                               # an ID of AWS or Stripe""",
    re.VERBOSE,
)
_KNOWN_TOKEN: Final = re.compile(
    r"""\b(sk_live|gh[opsu]|github_pat|glpat|xox[bp]) [_-] \w{10}  # sk_live_0123456789
      | [0-9a-f]{8} (-[0-9a-f]{4}){3} -[0-9a-f]{12}                # a UUID, as in a ping URL""",
    re.VERBOSE | re.IGNORECASE,
)
_PAIR: Final = re.compile(
    r"""(?<![\w.-]) (?P<name>[\w.-]+) "?
        (?: \ ?= | :\  | :(?=") | (?<=requirepass)\  )             # a=b, a: b, "a":"b"
        \ ? ["']? (?=(?P<value> (?:(?:Bearer|Basic|Token|Bot)\ )? [^\s&;,"'=]{1,256} ))""",
    re.VERBOSE,
)
_OPTION: Final = re.compile(r"(?<!\S)(--[\w.-]+) +[\"']?([^\s\"'-][^\s\"']*)")  # --token abc


def is_secret(name: str, text: str) -> bool:
    """Return True if the text must not be in plaintext. `name` is its variable's, or "".

    This is a guess from the name and the value. With one of the PUBLIC_PREFIXES, only a URL's
    password or a private key counts.
    """
    if name.startswith(PUBLIC_PREFIXES):
        return _has_a_password_or_a_key(text)
    return _looks_secret(name, text)


def has_a_secret(place: Place, setting: object) -> bool:
    """Return True if the output must hide a setting. A public prefix is no exception here."""
    return any(_looks_secret(text.name, text.value) for text in texts_in(place, setting))


def _looks_secret(name: str, text: str) -> bool:
    if _has_a_password_or_a_key(text):
        return True
    ids = set()
    for key, value in [*_PAIR.findall(text), *_OPTION.findall(text)]:
        if _is_secret_value(_split_into_words(key), value):
            return True
        if _NAMES_AN_ID.search(_split_into_words(key)):
            ids.add(value)
    return _is_secret_value(_split_into_words(name), _hide_ids(text, ids))


def _hide_ids(text: str, ids: Collection[str]) -> str:
    """Replace each ID with a harmless word, because without its name it would look generated.

    One ID may be a part of another, as `google` is of a client ID, so the longest comes first.
    """
    for value in sorted(ids, key=len, reverse=True):
        text = re.sub(rf"(?<![A-Za-z0-9]){re.escape(value)}(?![A-Za-z0-9])", "id", text)
    return text


def _split_into_words(name: str) -> str:
    return re.sub(r"[\W_]+|(?<=[a-z])(?=[A-Z])", " ", name).lower().strip()


def _has_a_password_or_a_key(text: str) -> bool:
    """Return True for a private key, or a URL with a password that is not a reference."""
    for groups in _PASSWORD_IN_A_URL.findall(text):
        if not re.fullmatch(rf"{REFERENCE}|\$\{{\w+:?[-?].*\}}|true|false", "".join(groups)):
            return True
    return "PRIVATE KEY-----" in text


def _is_secret_value(name: str, value: str) -> bool:
    is_a_count = name.endswith("token") and re.fullmatch(r"\d{1,7}", value)  # max token
    is_a_flag = name.startswith("no ")  # psql --no-password app
    is_an_upstream = name.endswith(_UPSTREAMS) and re.fullmatch(r"[a-z.-]+:\d+", value)
    is_exempt = is_a_count or is_a_flag or is_an_upstream or _IS_NO_PASSWORD.fullmatch(value)
    if _NAMES_A_SECRET.search(name) and not is_exempt:
        return True
    if _NAMES_AN_ID.search(name):
        return False
    # Only a webhook's URL is its own password. That of a login page may have an ID in it.
    is_a_page = "hook" not in name and re.fullmatch(r"\w+://[^@]*", value)
    if re.search(rf"{HINTS_AT_A_SECRET}s?\d*\b", name) and not is_a_page:
        symbols, is_mixed = "!#$%^*+@&()=", _is_mixed(value)
        return _looks_generated(value, shortest=10, symbols=symbols, trusts_words=not is_mixed)
    return _looks_generated(value, shortest=20, symbols="!#$%^*+")


def _is_mixed(value: str) -> bool:
    """Return True if a value mixes its characters as a browser's generated password does.

    Some of such a password's parts are harmless words by chance, or all, as in
    `Rumtiv-hyqpa4-zedcob`. In a name such as `X-Hub-Signature-256` or `MyApp-v2-production`, every
    part is a word, and no digit touches a long one.
    """
    has_both_cases = value not in (value.lower(), value.upper())
    if not (re.fullmatch(r"[\w.:!-]{15,}", value) and has_both_cases and re.search(r"\d", value)):
        return False
    has_a_digit_in_a_word = bool(re.search(r"[A-Za-z]{5}\d|\d[A-Za-z]{5}", value))
    words = re.findall(r"[A-Za-z0-9]+", value)
    return has_a_digit_in_a_word or not all(re.fullmatch(HARMLESS_WORD, word) for word in words)


def _looks_generated(text: str, shortest: int, symbols: str, *, trusts_words: bool = True) -> bool:
    """Return True if the text has a known kind of token, or a part that looks random.

    A part without spaces or commas looks random if its `symbols` and its characters outside
    harmless words add up to `shortest`. References and public parts, such as hosts, are ignored.
    Without `trusts_words`, no word is harmless.
    """
    text = re.sub(REFERENCE, " ", _PUBLIC_PART.sub(" ", text))
    for part in re.split(r"[\s,]+", text):
        words = [word for word in re.findall(r"[A-Za-z0-9]+", part) if len(set(word)) > 1]
        if trusts_words:
            words = [word for word in words if not re.fullmatch(HARMLESS_WORD, word)]
        if sum(map(len, words)) + sum(map(part.count, symbols)) >= shortest:
            return True
    return bool(_KNOWN_TOKEN.search(text))
