package timelines

import (
	"testing"
)

func FuzzHistory(f *testing.F) {
	f.Add([]byte("# comment\n1\t0/3000000\tno recovery target specified\n\n2\t1/0\n"), "000000020000000100000003")

	f.Fuzz(func(t *testing.T, history []byte, fileName string) {
		parseWALName(fileName, 16<<20)
		_, _ = TimelineOfFile(fileName)

		if forks, err := parseHistory(history); err != nil && forks != nil {
			t.Errorf("parseHistory() = %v, %v; want no part of an invalid history", forks, err)
		}
	})
}
