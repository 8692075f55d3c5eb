# Lists the firewall's inbound rules, as Pulumi last applied them.
.deployment.resources[]
| select(.type == "hcloud:index/firewall:Firewall")
| .inputs.rules[]
| select(.direction == "in")
| [.protocol, .port // "-", .description, (.sourceIps | join(" "))]
| @tsv
