"""Production at Cloudflare. A module that is named by a noun declares resources. One that is named
by a verb asks Cloudflare while Pulumi runs."""
