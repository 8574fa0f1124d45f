package pgexec

import (
	"debug/elf"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
)

func TestWordBits_ReadsTheProgram(t *testing.T) {
	ident := func(class elf.Class) [elf.EI_NIDENT]byte {
		return [elf.EI_NIDENT]byte{0x7f, 'E', 'L', 'F', byte(class), byte(elf.ELFDATA2LSB), byte(elf.EV_CURRENT)}
	}
	for want, content := range map[int]any{
		0:  []byte("#!/bin/sh\nexec /opt/postgres \"$@\"\n"),
		32: elf.Header32{Ident: ident(elf.ELFCLASS32), Version: 1},
		64: elf.Header64{Ident: ident(elf.ELFCLASS64), Version: 1},
	} {
		program, err := binary.Append(nil, binary.LittleEndian, content)
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "postgres"), program, 0o755); err != nil {
			t.Fatal(err)
		}

		if got := WordBits(dir); got != want {
			t.Errorf("WordBits() = %d, want %d", got, want)
		}
	}
}
