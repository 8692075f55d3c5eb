#cloud-config
disable_root: false
ssh_pwauth: false
allow_public_ssh_keys: false
ssh_authorized_keys:
- ssh-ed25519 AAAA operator
updates:
  network:
    when:
    - boot-new-instance
write_files:
- path: /usr/local/lib/honeydue/node.sh
  permissions: '0755'
  content: |
    node.sh
- path: /etc/honeydue/node.env
  permissions: '0644'
  content: |
    NODE_NAME=honeydue-1
    AGENT=false
    FOUNDER=true
    PRIVATE_IP=10.10.1.11
    PEERS='10.10.1.12 10.10.1.13'
    K3S_VERSION=v1.2.3+k3s1
    K3S_SHA256=abababababababababababababababababababababababababababababababab
    NETWORK_SECONDS=600
- path: /etc/rancher/k3s/admission.yaml
  permissions: '0600'
  content: |
    apiVersion: apiserver.config.k8s.io/v1
    kind: AdmissionConfiguration
    plugins:
    - name: PodSecurity
      configuration:
        apiVersion: pod-security.admission.config.k8s.io/v1
        kind: PodSecurityConfiguration
        defaults:
          enforce: baseline
          enforce-version: latest
          audit: restricted
          audit-version: latest
          warn: restricted
          warn-version: latest
        exemptions:
          usernames: []
          runtimeClasses: []
          namespaces:
          - kube-system
- path: /etc/rancher/k3s/audit-policy.yaml
  permissions: '0600'
  content: |
    apiVersion: audit.k8s.io/v1
    kind: Policy
    omitStages:
    - RequestReceived
    rules:
    - level: None
      nonResourceURLs:
      - /healthz*
      - /livez*
      - /readyz*
      - /version
    - level: None
      users:
      - system:apiserver
      - system:kube-controller-manager
      - system:kube-scheduler
      - system:kube-proxy
      - system:k3s-controller
      - system:k3s-supervisor
      - k3s-cloud-controller-manager
      verbs:
      - get
      - list
      - watch
    - level: None
      userGroups:
      - system:nodes
      - system:serviceaccounts:kube-system
      verbs:
      - get
      - list
      - watch
    - level: None
      resources:
      - group: coordination.k8s.io
        resources:
        - leases
    - level: None
      resources:
      - group: ''
        resources:
        - events
    - level: Metadata
      resources:
      - group: ''
        resources:
        - secrets
        - configmaps
        - serviceaccounts/token
      - group: authentication.k8s.io
        resources:
        - tokenreviews
    - level: Metadata
      users:
      - system:apiserver
      - system:kube-controller-manager
      - system:kube-scheduler
      - system:kube-proxy
      - system:k3s-controller
      - system:k3s-supervisor
      - k3s-cloud-controller-manager
    - level: Metadata
      userGroups:
      - system:nodes
      - system:serviceaccounts:kube-system
    - level: Request
      verbs:
      - create
      - update
      - patch
      - delete
      - deletecollection
    - level: Metadata
- path: /etc/rancher/k3s/config.yaml
  permissions: '0600'
  content: |
    node-name: honeydue-1
    token: K100000000000000000000000000000000000000000000000000000000000000000::server:canary-password
    node-ip: 10.10.1.11
    node-external-ip: 203.0.113.1
    resolv-conf: /etc/rancher/k3s/resolv.conf
    protect-kernel-defaults: true
    kubelet-arg:
    - image-gc-high-threshold=75
    - image-gc-low-threshold=70
    - pod-max-pids=4096
    - kube-reserved=cpu=750m,memory=2048Mi
    - system-reserved=cpu=250m,memory=256Mi
    - eviction-hard=memory.available<256Mi,nodefs.available<10%,nodefs.inodesFree<5%,imagefs.available<15%,imagefs.inodesFree<5%
    advertise-address: 10.10.1.11
    tls-san:
    - honeydue-1
    - honeydue-2
    - honeydue-3
    - 203.0.113.1
    - 2001:db8:1::1
    - 10.10.1.11
    - 10.10.1.12
    - 10.10.1.13
    flannel-backend: wireguard-native
    cluster-cidr: 10.42.0.0/16
    service-cidr: 10.43.0.0/16
    disable:
    - servicelb
    - local-storage
    secrets-encryption: true
    write-kubeconfig-mode: '0600'
    kube-apiserver-arg:
    - admission-control-config-file=/etc/rancher/k3s/admission.yaml
    - audit-policy-file=/etc/rancher/k3s/audit-policy.yaml
    - audit-log-path=/var/lib/rancher/k3s/server/logs/audit.log
    - audit-log-maxage=30
    - audit-log-maxbackup=60
    - audit-log-maxsize=100
    - audit-log-compress=true
    - service-account-extend-token-expiration=false
    - default-not-ready-toleration-seconds=15
    - default-unreachable-toleration-seconds=15
    kube-controller-manager-arg:
    - terminated-pod-gc-threshold=100
    - node-monitor-grace-period=30s
    cluster-init: true
- path: /etc/rancher/k3s/registries.yaml
  permissions: '0600'
  content: |
    configs:
      gitea.treytartt.com:
        auth:
          username: admin
          password: canary-registry-token
- path: /etc/rancher/node/password
  permissions: '0600'
  content: canary-node-password
- path: /var/lib/rancher/k3s/server/tls/client-ca.crt
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIGNsaWVudC1jYS5jcnQK
- path: /var/lib/rancher/k3s/server/tls/client-ca.key
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIGNsaWVudC1jYS5rZXkK
- path: /var/lib/rancher/k3s/server/tls/etcd/peer-ca.crt
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIGV0Y2QvcGVlci1jYS5jcnQK
- path: /var/lib/rancher/k3s/server/tls/etcd/peer-ca.key
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIGV0Y2QvcGVlci1jYS5rZXkK
- path: /var/lib/rancher/k3s/server/tls/etcd/server-ca.crt
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIGV0Y2Qvc2VydmVyLWNhLmNydAo=
- path: /var/lib/rancher/k3s/server/tls/etcd/server-ca.key
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIGV0Y2Qvc2VydmVyLWNhLmtleQo=
- path: /var/lib/rancher/k3s/server/tls/request-header-ca.crt
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIHJlcXVlc3QtaGVhZGVyLWNhLmNydAo=
- path: /var/lib/rancher/k3s/server/tls/request-header-ca.key
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIHJlcXVlc3QtaGVhZGVyLWNhLmtleQo=
- path: /var/lib/rancher/k3s/server/tls/server-ca.crt
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIHNlcnZlci1jYS5jcnQK
- path: /var/lib/rancher/k3s/server/tls/server-ca.key
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIHNlcnZlci1jYS5rZXkK
- path: /var/lib/rancher/k3s/server/tls/service.key
  permissions: '0600'
  encoding: b64
  content: UEVNIG9mIHNlcnZpY2Uua2V5Cg==
- path: /etc/rancher/k3s/resolv.conf
  permissions: '0644'
  content: |
    nameserver 185.12.64.1
    nameserver 185.12.64.2
- path: /etc/sysctl.d/90-kubelet.conf
  permissions: '0644'
  content: |
    vm.panic_on_oom = 0
    vm.overcommit_memory = 1
    kernel.panic = 10
    kernel.panic_on_oops = 1
    kernel.keys.root_maxkeys = 1000000
    kernel.keys.root_maxbytes = 25000000
- path: /etc/ssh/sshd_config.d/10-honeydue.conf
  permissions: '0644'
  content: |
    PasswordAuthentication no
    KbdInteractiveAuthentication no
    PermitRootLogin prohibit-password
    AllowUsers root
    X11Forwarding no
- path: /etc/apt/apt.conf.d/52-honeydue
  permissions: '0644'
  content: |
    APT::Periodic::Update-Package-Lists "1";
    APT::Periodic::Unattended-Upgrade "1";
    Unattended-Upgrade::Automatic-Reboot "false";
- path: /etc/systemd/system/k3s.service
  permissions: '0644'
  content: |
    [Unit]
    Description=K3s
    Documentation=https://docs.k3s.io
    Wants=network-online.target
    After=network-online.target
    StartLimitIntervalSec=0

    [Service]
    Type=notify
    KillMode=process
    Delegate=yes
    LimitNOFILE=1048576
    LimitNPROC=infinity
    LimitCORE=infinity
    TasksMax=infinity
    TimeoutStartSec=0
    Environment=HTTP2_READ_IDLE_TIMEOUT_SECONDS=5 HTTP2_PING_TIMEOUT_SECONDS=5
    Restart=always
    RestartSec=5s
    ExecStartPre=-/sbin/modprobe br_netfilter
    ExecStartPre=-/sbin/modprobe overlay
    ExecStartPre=/usr/local/lib/honeydue/node.sh metadata
    ExecStartPre=/usr/local/lib/honeydue/node.sh install
    ExecStartPre=/usr/local/lib/honeydue/node.sh network
    ExecStartPre=/usr/local/lib/honeydue/node.sh join
    ExecStart=/usr/local/bin/k3s server
    ExecStartPost=-/bin/sed -i s/FOUNDER=true/FOUNDER=false/ /etc/honeydue/node.env

    [Install]
    WantedBy=multi-user.target
- path: /var/lib/cloud/scripts/per-boot/honeydue
  permissions: '0755'
  content: |
    #!/bin/sh
    sync  # A reset could leave the new files empty, and cloud-init writes them only once.
    sysctl --load /etc/sysctl.d/90-kubelet.conf
    systemctl enable --now --no-block k3s.service
    systemctl try-restart --no-block ssh
    systemd-run --unit honeydue-packages -p RuntimeMaxSec=10min -p Restart=on-failure \
      -p RestartSec=1min /usr/local/lib/honeydue/node.sh packages
