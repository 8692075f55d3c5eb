# Lists the certificates that Pulumi has created, by their expiry dates.
[
  .deployment.resources[]
  | select(.type | test("SignedCert$|OriginCaCertificate$"))
  # Cloudflare counts in days.
  | (.inputs.validityPeriodHours // .inputs.requestedValidity * 24) as $hours
  | [(.created[:19] + "Z" | fromdate + $hours * 3600 | todate[:10]), (.urn | split("::")[-1])]
]
| sort[]
| @tsv
