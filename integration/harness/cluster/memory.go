package cluster

import (
	"fmt"
	"os"
)

// WithMemory writes a file, and returns the mounts by which a node takes its machine to have that much
// memory. Nothing enforces it.
func WithMemory(path string, bytes int64) ([]Mount, error) {
	text := fmt.Appendf(nil, "MemTotal: %d kB\nMemAvailable: %d kB\n", bytes>>10, bytes>>11)
	return []Mount{{Source: path, Target: "/proc/meminfo"}}, os.WriteFile(path, text, 0o644)
}
