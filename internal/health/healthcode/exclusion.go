package healthcode

// Exclusion is why a member that may be running takes no part in the cluster.
type Exclusion string

const (
	// NotJoined: it was replaced, and the new machine hasn't joined.
	NotJoined Exclusion = "not_joined"
	// Disowned: it has a certificate authority that the reporting member lacks, so that one was probably
	// replaced.
	Disowned Exclusion = "disowned"
	// TooOld: it is the other server, and runs a version that the reporting one refuses.
	TooOld Exclusion = "too_old"
	// Refused: one of the two refuses the other.
	Refused Exclusion = "refused"
)
