package volumes

// ReserveBytes returns the free space that staging and restores leave on a file system. It is above
// the levels at which application databases become read-only (11%, at most 2.3 GB), and at which
// k3s's kubelet evicts pods (5%).
func ReserveBytes(totalBytes int64) int64 {
	return max(min(totalBytes/100*15, 4<<30), totalBytes/100*7)
}
