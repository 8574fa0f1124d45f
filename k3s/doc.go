// Package k3s has no code. It says where everything about k3s is.
//
// The packages below it:
//
//   - k3sconfig reads a server's configuration files, its service and its tokens.
//   - k3sdata reads what k3s keeps in its datastore, and compares it with a server's files.
//   - k3ssetup stores what both servers' k3s share, decides whether k3s may be configured or
//     installed, and writes kineshim's drop-in.
//   - k3smove moves a server's k3s into kineshim and out of it, and repairs it after a restore.
//
// These use them:
//
//   - enroll configures k3s in init and join.
//   - cmd/shimctl/k3scmd has the k3s commands.
//   - doctor/kubecheck and doctor/podnetwork check a server's k3s.
//   - kineshim/snapshot/opener finds a k3s's datastore for an import.
//   - backup/backupconfig puts k3s's tokens and version into the backup, and backup/recovery restores
//     them. enroll/replacement passes the tokens to a new server.
//   - backup/hostfiles copies k3s's configuration files for the backup.
//
// Other code that deals with k3s:
//
//   - internal/pki/clientcerts issues its client certificate.
//   - vip/apibalancer balances connections to its API servers.
//   - workloads moves the pods of a server whose k3s has failed, and workloads/addons gives its
//     CoreDNS and Traefik two replicas.
//   - deploy/systemd orders it after kineshim, and deploy/ansible installs it.
//
// For tests, testkit/k3stest builds its files and keys, and integration/cmd/k3s stands in for its
// binary. The user's guides are docs/set-up/k3s.md and docs/start/migrate.md.
package k3s
