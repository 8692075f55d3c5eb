"""Production at Hetzner. A module that is named by a noun declares resources. One that is named
by a verb asks or changes Hetzner or the cluster while Pulumi runs."""
