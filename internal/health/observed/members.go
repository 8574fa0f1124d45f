package observed

// FullDisk is a member's disk that is nearly full.
type FullDisk struct{}

// UnwritableDisk is a member's disk on which a write fails or hangs.
type UnwritableDisk struct{}
