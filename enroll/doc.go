// Package enroll creates clusters and makes machines their data nodes, either with tokens or with
// files that an operator copies to the other machines. It writes and reads a data node's files:
// identity, certificates, secrets and configuration.
//
// The packages below it:
//
//   - witnessenroll does the same for a witness, and sites reads, names and removes its clusters.
//   - setup has the steps that both join commands share, and hostfirewall the firewall commands that
//     they print.
//   - replacement enrolls the machines that replace members.
//   - certs holds and renews a data node's certificates and the cluster's CA.
//   - passwords stores the passwords of PostgreSQL's roles.
//
// The protocol behind a token is in raftwitness/join, and internal/pki/DESIGN.md describes the
// certificates.
package enroll
