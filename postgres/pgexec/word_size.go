package pgexec

import (
	"debug/elf"
	"path/filepath"
)

// WordBits returns 32 or 64 for the server program in binDir, or 0 if that is unknown, as for a
// wrapper script. It may differ from the word size of the kernel, and of this program.
func WordBits(binDir string) int {
	f, err := elf.Open(filepath.Join(binDir, "postgres"))
	if err != nil {
		return 0
	}
	defer f.Close()

	if f.Class == elf.ELFCLASS32 {
		return 32
	}
	return 64
}
