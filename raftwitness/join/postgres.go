package join

import "fmt"

// otherMajorError refuses a data node that offers another version than the founder's.
type otherMajorError struct{ joiner, founder int }

func (e otherMajorError) Error() string {
	return fmt.Sprintf("this machine has PostgreSQL %d, the first node has %d: "+
		"replication needs the same major version on both", e.joiner, e.founder)
}

// Build is what two installations of one major version must have in common. An unknown property is
// admitted, because older releases don't send it.
type Build struct {
	// Bits is the word size; 0 if it is unknown.
	Bits int `json:"postgresBits,omitempty"`
	// LZ4 says whether it supports that compression method; nil if that is unknown.
	LZ4 *bool `json:"postgresLZ4,omitempty"`
}

// checkLZ4 refuses a difference in either direction: each server may become the primary, and then
// compresses WAL and values with lz4 if it can.
func checkLZ4(joiner, cluster *bool) error {
	if joiner == nil || cluster == nil || *joiner == *cluster {
		return nil
	}

	with, without := "the other server", "this machine"
	if *joiner {
		with, without = without, with
	}
	return fmt.Errorf("PostgreSQL was built with lz4 on %s, but not on %s: replication needs the same "+
		"compression methods on both. Install a build with lz4 on %[2]s, such as the distribution's, and "+
		"restart kineshim if it runs there", with, without)
}

// checkWordSize refuses a PostgreSQL that couldn't read the cluster's files.
func checkWordSize(joinerBits, clusterBits int) error {
	if joinerBits == 0 || clusterBits == 0 || joinerBits == clusterBits {
		return nil
	}
	return fmt.Errorf("this machine has a %d-bit PostgreSQL, but the other server has a %d-bit one: "+
		"replication needs the same word size on both. Use a machine with a %[2]d-bit operating system",
		joinerBits, clusterBits)
}

// offerPostgres puts the cluster's version into the request, if this machine has it.
func (cl Client) offerPostgres(q *Request, major int) (err error) {
	q.PostgresMajor = major
	if cl.FindPostgres != nil {
		q.Build, err = cl.FindPostgres(major)
	}
	return err
}
