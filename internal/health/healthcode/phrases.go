package healthcode

// Other members look for these phrases, so the texts that have them must keep them.
const (
	// PhraseNoCarrier follows the interface's name in the problem of a virtual address.
	PhraseNoCarrier = " has no carrier"

	// These tell a rolling restart which warnings about settings it cures.
	PhraseRestartToApply = "the service must be restarted to apply "
	PhraseNotPreloaded   = "isn't preloaded yet"
)
