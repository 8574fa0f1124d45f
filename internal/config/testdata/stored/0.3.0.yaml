alarms:
  mail:
    server: 192.0.2.50/24
    to:
      - '[2001:db8::1]:7443'
    from: :5432
    user: "yes"
    password_file: "05432"
    helo: "03:30"
    allow_plain_text: true
  webhooks:
    - service: '!room:example.org'
      url: "-1001234567890"
      url_file: '@channel'
      token_file: https://example.org/a?b=c#d
      user: Büro Süd <ops@example.org>
      password_file: 'a #b: c'
      allow_plain_text: true
      chat: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGV4YW1wbGVleGFtcGxlZXhhbXBsZWV4YW1wbGUx backup host in the office
  heartbeat:
    url: "1e3"
    url_file: "2027-01-09"
    interval: 16m1.5s
  ca_file: |
    two
    lines
  nobody_serves_after: 17m1.5s
  not_armed_after: 17m1.5s
vips:
  - address: ' it''s "x" '
    interface: '*:80'
vip_etcd:
  port: 1020
  accept_plain_text: true
apiserver:
  listen: "off"
  servers:
    - 192.0.2.50/24
  max_connections: 1025
applications:
  port: 1025
  listen:
    - "05432"
  cert_file: "03:30"
  key_file: '!room:example.org'
  accept_plain_text: true
  from:
    - "-1001234567890"
  databases:
    - name: '@channel'
      user: https://example.org/a?b=c#d
      password_file: Büro Süd <ops@example.org>
      connections: 1032
backup:
  to: 'a #b: c'
  credentials_file: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGV4YW1wbGVleGFtcGxlZXhhbXBsZWV4YW1wbGUx backup host in the office
  endpoint: "null"
  ca_file: "1e3"
  region: "2027-01-09"
  path_style: true
  signed_payload: true
  host_key: |
    two
    lines
  interval: 38m1.5s
  verify_at: ' it''s "x" '
  databases_every: 39m1.5s
  keep:
    hours: 1039
    days: 1039
    weeks: 1039
  k3s_token_file: '*:80'
backup_key_file: "1_000"
