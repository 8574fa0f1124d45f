package upgrade

import "kineshim/integration/harness/cluster"

// Release is a released version.
type Release struct {
	Commit, Name string
	// Level is the newest level of the cluster record that it supports.
	Level uint32
	// InitialLevel is the level of a cluster that it creates.
	InitialLevel uint32
}

// Releases are the released versions whose data this one must open, oldest first. `make upgrade-test`
// tests all of them. Add each new release here.
var Releases = []Release{
	{"0c863f4826bc09280f9d7b45dab0307484c82a3b", "0.1.0", 1, 1},
	{"5280d9ede38d91ae27854c3e3d2df7461b7306f1", "0.2.0", 3, 1},
	{"ddf406c07556ddeabb6a14e2b05f6169c67d3478", "0.3.0", 3, 3},
	{"43b6fcfe4a9d8f87cb88d44e4e102a7a07290579", "0.4.0", 3, 3},
	{"2144ec93a3cb8f9eefd84ccb13b3ad6d5e541086", "0.5.0-dev", 3, 3},
	{"fcdd3c4448206a1c5d3176d663ad25b78fe352d2", "0.5.0", 3, 3},
	{"ddb06d4eb8d5a91f8689ee6ba1bef0861d63444f", "0.6.0", 3, 3},
	{"2a5d00f08313b7ece725c92e3f1e9b40365c8c8c", "0.7.0", 3, 3},
}

// Previous is the only release whose members may run beside this version.
var Previous = Releases[len(Releases)-1]

// Orders returns all orders in which the members can be upgraded, and rolled back.
func Orders() [][]string {
	const a, b, w = cluster.A, cluster.B, cluster.Witness
	return [][]string{{a, b, w}, {a, w, b}, {b, a, w}, {b, w, a}, {w, a, b}, {w, b, a}}
}
