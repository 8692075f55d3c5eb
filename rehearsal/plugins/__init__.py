"""Fake Pulumi providers. rehearsal/tools/pulumi.py decides which of them are used.

server.py implements the plugin protocol. provider.py defines the base classes and explains how to
add a resource type.
"""

from typing import Final

PACKAGES: Final = ("hcloud", "cloudflare", "docker", "kubernetes", "tls", "random", "command")
"""The faked packages. Each has a module here with a class such as HcloudProvider."""
