import pytest

from honeydue.ops.setup.plaintext import is_harmless, plain_names


@pytest.mark.parametrize(
    "text",
    [
        *("PGPASSWORD=words pg_dump > /tmp/$(date).sql", "mysqldump -pwords", "redis-cli -a words"),
        *("admin:words", "-u admin:words", "requirepass words", '"app" "words"', "password: /b+x"),
        *("<password>words</password>", "app:words@tcp(db)/app", "https://words@sentry.io/1"),
        *(
            "https://hooks.slack.com/T0/xK9fQ2mZ",
            "https://hc-ping.com/5f2c9a1e-77b0",
            "a:$apr1$x9$y",
        ),
        *("--token words", "-remoteWrite.bearerToken=words", "secrets:\n  - words"),
    ],
)
def test_a_possible_secret_is_not_written_in_plaintext(text: str) -> None:
    assert not is_harmless(text)


@pytest.mark.parametrize(
    "text",
    [
        *("-promscrape.config=/etc/vmagent/scrape.yaml", "http://api:8000/api/v1", "--password"),
        *("-bearerTokenFile=/etc/token", "--password $(PASSWORD)", "-p 8000", "Europe/Berlin"),
        'goose -dir /migrations postgres "host=$DB_HOST password=$POSTGRES_PASSWORD" up',
    ],
)
def test_a_usual_argument_stays_readable(text: str) -> None:
    assert is_harmless(text)


def test_only_a_recognized_secret_spreads_to_other_values() -> None:
    values = {
        "AUTH_COOKIE_DOMAIN": "acme.io",
        "AUTH_REALM": "acme",
        "SUPPORT": "support@acme.io",
        "DB_PASSWORD": "horse",
        "OPTIONS": "horse,fast",
    }
    assert plain_names(values, variables=[], secrets=[]) == {"AUTH_COOKIE_DOMAIN", "SUPPORT"}
