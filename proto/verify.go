package proto

// The values of VerifyResponse.Result.
const (
	VerifyIntact  = "intact"
	VerifyDamaged = "damaged"
	VerifyUnknown = "unknown"
)
