"""Test which of a page's files make a deploy suggest `assets`."""

from __future__ import annotations

import pytest

from honeydue.release.verification.hashed_files import find_folders_outside_assets
from tests.support.sample import settings, with_service

SERVICES = settings(with_service("admin", hosts=["admin", "@/panel"])).services


@pytest.mark.parametrize(
    ("address", "folder"),
    [
        ("admin.myhoneydue.com/assets/index-DiwrgTda.js", "/assets"),
        ("admin.myhoneydue.com/static/js/main.3f2a1b9c.chunk.js", "/static/js"),
        ("admin.myhoneydue.com/js/0cc175b9c0f1b6a8/app.js", "/js"),
        ("admin.myhoneydue.com/base/_next/static/chunks/0~x.js", "/base/_next/static"),
        ("admin.myhoneydue.com/main-5INURTSO.js", "/"),
        ("myhoneydue.com/panel/assets/index-B-x_3d9a.css", "/assets"),
        ("admin.myhoneydue.com/_next/static/chunks/3f2a1b9c3f2a1b9c.js", None),
        ("myhoneydue.com/panel/_next/static/chunks/3f2a1b9c3f2a1b9c.js", None),
        ("admin.myhoneydue.com/js/jquery-3.7.1.min.js", None),
        ("admin.myhoneydue.com/js/bootstrap-carousel.js?v=3f2a1b9c", None),
    ],
)
def test_a_hashed_file_outside_the_assets_names_its_folder(
    address: str, folder: str | None
) -> None:
    found = find_folders_outside_assets(SERVICES, [f"https://{address}"])
    assert found == ({"admin": (folder,)} if folder else {})
