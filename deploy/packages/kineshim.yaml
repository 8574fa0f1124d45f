# The package of a data node, for nfpm. build.sh adds the version, the scripts and the files.
name: kineshim
section: database
description: |
  Kubernetes datastore on two servers and a Raspberry Pi
  kineshim owns a local PostgreSQL, replicates it synchronously to the other
  server, and serves the etcd API to k3s on the same host. When one server is
  lost, the other one takes over about a second later.
recommends:
  - curl # downloads k3s's installer
  - restic # backs up volumes
overrides:
  deb:
    depends:
      - postgresql-18 | postgresql-17 | postgresql-16 | postgresql-15 | postgresql-14
      - passwd
  rpm:
    depends:
      # Fedora and RHEL have postgresql-server. openSUSE and postgresql.org number the name.
      # Fedora's contrib has pg_waldump, which reads lost writes. 19~ also excludes 19's betas.
      - >-
        (((postgresql-server >= 14 with postgresql-server < 19~) and
        (postgresql-contrib >= 14 with postgresql-contrib < 19~)) or
        (postgresql18-server and postgresql18-contrib) or
        (postgresql17-server and postgresql17-contrib) or
        (postgresql16-server and postgresql16-contrib) or
        (postgresql15-server and postgresql15-contrib) or
        (postgresql14-server and postgresql14-contrib))
      - (shadow-utils or shadow)
      - gawk # for preinst.sh
