# From Hetzner's OpenAPI document of May 2026, without `datacenter`, which was removed in July.
# `assignee_type` is optional since August: hcloud-go 2.49 does not send it.
# For each operation that we use: the request fields, the response status and the response fields.
# `name?` may be missing. `name=shape` is an object, or a list of objects, with the fields of that shape.
operations:
  POST /servers:
    sent: name location? server_type start_after_create? image placement_group? ssh_keys? volumes? networks?
      firewalls?=firewalls user_data? labels? automount? public_net?=public_net
    201: server=server action=action next_actions=action root_password
  GET /servers:
    200: servers=server meta=meta
  GET /servers/{id}:
    200: server?=server
  DELETE /servers/{id}:
    200: action?=action
  POST /networks:
    sent: name ip_range labels? subnets?=subnets routes? expose_routes_to_vswitch?
    201: network?=network
  GET /networks:
    200: networks=network meta=meta
  GET /networks/{id}:
    200: network?=network
  DELETE /networks/{id}:
    204: ""
  POST /firewalls:
    sent: name labels? rules?=rules apply_to?=apply_to
    201: firewall?=firewall actions?=action
  GET /firewalls:
    200: firewalls=firewall meta=meta
  GET /firewalls/{id}:
    200: firewall=firewall
  DELETE /firewalls/{id}:
    204: ""
  POST /primary_ips:
    sent: name labels? type location? assignee_type? assignee_id? auto_delete?
    201: primary_ip=primary_ip action?=action
  GET /primary_ips:
    200: primary_ips=primary_ip meta=meta
  GET /primary_ips/{id}:
    200: primary_ip=primary_ip
  DELETE /primary_ips/{id}:
    204: ""
  POST /ssh_keys:
    sent: name public_key labels?
    201: ssh_key=ssh_key
  GET /ssh_keys:
    200: ssh_keys=ssh_key meta=meta
  GET /ssh_keys/{id}:
    200: ssh_key=ssh_key
  DELETE /ssh_keys/{id}:
    204: ""
  POST /placement_groups:
    sent: name labels? type
    201: placement_group=placement_group action?=action
  GET /placement_groups:
    200: placement_groups=placement_group meta=meta
  GET /placement_groups/{id}:
    200: placement_group=placement_group
  DELETE /placement_groups/{id}:
    204: ""
  GET /server_types:
    200: server_types=server_type meta=meta
  GET /pricing:
    200: pricing=pricing
  GET /actions/{id}:
    200: action=action
  GET /servers/{id}/actions:
    200: actions=action meta=meta
  POST /servers/{id}/actions/attach_to_network:
    sent: network ip? alias_ips? ip_range?
    201: action=action
  POST /servers/{id}/actions/change_protection:
    sent: delete? rebuild?
    201: action=action
  POST /servers/{id}/actions/poweroff:
    201: action=action
  POST /servers/{id}/actions/poweron:
    201: action=action
  POST /servers/{id}/actions/reboot:
    201: action=action
  POST /servers/{id}/actions/reset:
    201: action=action
  POST /servers/{id}/actions/rebuild:
    sent: image user_data?
    201: root_password? action?=action
  POST /networks/{id}/actions/add_subnet:
    sent: type ip_range? network_zone vswitch_id?
    201: action=action
  POST /networks/{id}/actions/delete_subnet:
    sent: ip_range
    201: action=action
  POST /networks/{id}/actions/change_protection:
    sent: delete?
    201: action=action
  POST /primary_ips/{id}/actions/change_protection:
    sent: delete
    201: action=action
  POST /firewalls/{id}/actions/set_rules:
    sent: rules=rules
    201: actions=action
shapes:
  firewalls: firewall
  public_net: enable_ipv4? enable_ipv6? ipv4? ipv6?
  ipv4: id? ip blocked dns_ptr
  dns_ptr: ip dns_ptr
  ipv6: id? ip blocked dns_ptr=dns_ptr
  firewalls_2: id? status?
  public_net_2: ipv4=ipv4 ipv6=ipv6 floating_ips firewalls?=firewalls_2
  private_net: network? ip? alias_ips? mac_address?
  price_hourly: net gross
  prices: location price_hourly=price_hourly price_monthly=price_hourly included_traffic
    price_per_tb_traffic=price_hourly
  deprecation: unavailable_after announced
  locations: id name deprecation=deprecation recommended available
  server_type: id name description cores memory disk deprecated prices=prices storage_type cpu_type category?
    architecture deprecation?=deprecation locations=locations
  location: id name description country city latitude longitude network_zone
  protection: delete
  image: id type status name description image_size disk_size created created_from bound_to os_flavor os_version
    rapid_deploy? protection=protection deprecated deleted labels architecture
  protection_2: delete rebuild
  placement_group: id name labels type created servers
  server: id name status created public_net=public_net_2 private_net=private_net server_type=server_type
    location=location image=image iso rescue_enabled locked backup_window outgoing_traffic ingoing_traffic
    included_traffic protection=protection_2 labels volumes? load_balancers? primary_disk_size
    placement_group?=placement_group
  resources: id type
  error: code message
  action: id command status started finished progress resources=resources error=error
  pagination: page per_page previous_page next_page last_page total_entries
  meta: pagination=pagination
  subnets: type ip_range? network_zone vswitch_id?
  subnets_2: type ip_range? network_zone gateway vswitch_id?
  network: id name ip_range subnets=subnets_2 routes servers load_balancers? protection=protection labels created
    expose_routes_to_vswitch
  rules: description? direction source_ips? destination_ips? protocol port?
  server_2: id
  apply_to: type server?=server_2 label_selector?
  rules_2: description? direction source_ips destination_ips protocol port
  applied_to: type server?=server_2 label_selector? applied_to_resources?
  firewall: id name labels? created rules=rules_2 applied_to=applied_to
  primary_ip: id name labels created blocked location=location ip dns_ptr=dns_ptr protection=protection type
    auto_delete assignee_type assignee_id
  ssh_key: id name fingerprint public_key labels created
  prices_2: location price_hourly=price_hourly price_monthly=price_hourly
  primary_ips: type prices=prices_2
  image_2: price_per_gb_month=price_hourly
  server_types: id name prices=prices
  pricing: currency vat_rate primary_ips=primary_ips floating_ips image=image_2 volume server_backup
    server_types=server_types load_balancer_types floating_ip
