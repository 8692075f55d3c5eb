# Lists the people who have a kubeconfig. Each has a certificate request in the state.
.deployment.resources[]
| select(.urn | test("Kubeconfigs.*:CertRequest::"))
| [.inputs.subject.commonName, "since \(.created[:10])"]
| @tsv
