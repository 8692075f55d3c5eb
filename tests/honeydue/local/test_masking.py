"""One rule hides secrets, whether a pod or a build has printed them."""

import pytest

from honeydue.local.masking import mask_of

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
