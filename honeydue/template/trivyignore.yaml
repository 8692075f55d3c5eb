# Accepted vulnerabilities, in Trivy's format. Any other critical vulnerability that has a fix
# blocks the release that adds it. Give each entry a reason and an expiry date; it expires at 00:00
# UTC on that date. For example:
#   - id: CVE-2026-12345
#     expired_at: 2026-12-31
#     statement: not reachable, we never parse XML
vulnerabilities: []
