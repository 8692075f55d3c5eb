"""One rule hides secrets, whether a pod or a build has printed them."""

import re
from urllib.parse import quote

import pytest
from hypothesis import given
from hypothesis import strategies as st

from honeydue.local.masking import mask_of
from tests.support import sampling

NPMRC = "//npm.example.com/:_authToken=npm_a1B2c3D4e5F6g7H8\nalways-auth=true"
URL = "pg://[secret]:[secret]@b"


@pytest.mark.parametrize(
    ("secret", "printed", "shown"),
    [
        (NPMRC, "401 for npm_a1B2c3D4e5F6g7H8.", "401 for [secret]."),
        ("p@ss w0rd", "GET /?key=p%40ss+w0rd", "GET /?key=[secret]"),
        ("unrelated", "clone https://me:hunter2@git/x", "clone https://me:[secret]@git/x"),
        ("pg://honeydue_production:hunter2@a", "pg://honeydue_production:hunter2@b", URL),
        ("5432\ntrue", "port 5432: true", "port 5432: true"),
        ("", "nothing is secret", "nothing is secret"),
    ],
)
def test_what_is_masked(secret, printed, shown):
    assert mask_of([secret])(printed) == shown


@pytest.mark.sampled
@sampling.examples(100)
@given(st.lists(st.text("ab.(", min_size=1, max_size=9)), st.text("ab.( ", max_size=30))
def test_of_secrets_that_begin_alike_the_longest_is_masked(secrets, printed):
    forms = {*secrets, *map(quote, secrets)}
    one_by_one = "|".join(map(re.escape, sorted(forms, key=len, reverse=True)))
    expected = re.sub(one_by_one, "[secret]", printed) if secrets else printed
    assert mask_of(secrets, shortest=1)(printed) == expected


def test_many_secrets_that_each_extend_the_last_are_masked():
    mask = mask_of("x" * length for length in range(6, 600))
    assert mask(f"a {'x' * 599} b {'x' * 6} c xxxxx") == "a [secret] b [secret] c xxxxx"
