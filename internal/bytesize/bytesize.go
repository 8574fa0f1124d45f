// Package bytesize formats sizes for operators.
package bytesize

import "fmt"

// Format returns a number of bytes in binary units, for example "0 B" or "1.2 MiB".
func Format[N ~int | ~int64 | ~uint64](n N) string {
	const step = 1024
	if n < step {
		return fmt.Sprintf("%d B", n)
	}
	v, units := float64(n), []string{"KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	i := -1
	for v >= step && i < len(units)-1 {
		v /= step
		i++
	}
	return fmt.Sprintf("%.1f %s", v, units[i])
}
