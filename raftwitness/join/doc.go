// Package join lets a machine become a member of a cluster with a token, instead of a file that
// someone copies.
//
// The founder, the cluster's first node, expects one data node and one witness, and generates a
// token for each. The operator sees a token once. It contains the fingerprint of the cluster's
// certificate authority, the address of the founder, and a secret, of which the founder keeps the
// hash. The first machine that presents a token is bound to it by a key, durably on both sides:
// that machine may retry after any interruption, but no other may. When both have connected, the
// founder knows all three names and addresses. It creates the three identities and gives each joiner
// its own.
//
// Joiner and founder speak a protocol of their own, over TLS 1.3, on the founder's Raft port. The
// joiner verifies the founder by the fingerprint, and the founder verifies the joiner by the secret.
// The joiner's private key never leaves its machine.
//
// A machine that replaces a member joins in the same way, with the primary in the founder's place;
// see Replacements. A remote witness can't dial the founder, so its place is only reserved; see
// Bootstrap.ReserveRemoteWitness.
package join
