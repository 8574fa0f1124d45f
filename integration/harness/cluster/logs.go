package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// LogPath is the file to which the node's process logs. Restarts append to it. A node on a host of
// its own has a disk that may fail, so its log isn't there.
func (c *Cluster) LogPath(node string) string {
	if c.opts.Place != nil {
		return filepath.Join(c.LogDir(), node+".log")
	}
	return filepath.Join(c.dir, node, "log")
}

// LogDir is for the logs of nodes on hosts of their own, and for records of what is done to them.
func (c *Cluster) LogDir() string { return filepath.Join(c.dir, "logs") }

// Keep copies all logs, and the records of requests, to a directory, which it creates.
func (c *Cluster) Keep(dir string) error {
	errs := []error{os.MkdirAll(dir, 0o755)}
	for _, pattern := range []string{"*.jsonl", "*/log", "*/postgres.log*", "logs/*"} {
		found, _ := filepath.Glob(filepath.Join(c.dir, pattern)) // the patterns are well formed
		for _, path := range found {
			b, err := os.ReadFile(path)
			if err == nil {
				name, _ := filepath.Rel(c.dir, path) // all are below it
				err = os.WriteFile(filepath.Join(dir, strings.ReplaceAll(name, "/", "-")), b, 0o644)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// evidenceTail is how much of each log Evidence shows, in bytes.
const evidenceTail = 6000

// EvidenceDir returns where failed tests keep their logs. scripts/in-memory.sh leaves it on the disk,
// and discards whatever else a test creates in /tmp.
func EvidenceDir() string { return filepath.Join(os.TempDir(), "kineshim-failed") }

// EvidenceDirFor names a directory in it for a test that has just failed.
func EvidenceDirFor(test string) string {
	return filepath.Join(EvidenceDir(), strings.ReplaceAll(test, "/", "-")+time.Now().Format("-150405"))
}

// Evidence saves the logs of a failed test, and returns their tails and the name of the directory.
func (c *Cluster) Evidence(test string) string {
	var out strings.Builder
	for _, node := range Nodes {
		if b, err := os.ReadFile(c.LogPath(node)); err == nil {
			fmt.Fprintf(&out, "log tail of %s:\n%s\n", node, b[max(0, len(b)-evidenceTail):])
		}
	}
	dir := EvidenceDirFor(test)
	if err := c.Keep(dir); err != nil {
		fmt.Fprintf(&out, "keep logs: %v\n", err)
	}
	fmt.Fprintf(&out, "logs and requests are kept in %s", dir)
	return out.String()
}

// GateOpen is the last phase of a failover: from then on, the new primary serves.
const GateOpen = "gate_open"

// Phase is a step of a failover in a data node's log.
type Phase struct {
	Time time.Time `json:"time"`
	Name string    `json:"phase"`
}

// ReadPhases reads the phases since an instant from a data node's log.
func ReadPhases(path string, from time.Time) []Phase {
	var out []Phase
	log, _ := os.ReadFile(path) // an unreadable log has no phases
	for line := range bytes.Lines(log) {
		var p Phase
		if json.Unmarshal(line, &p) == nil && p.Name != "" && !p.Time.Before(from) {
			out = append(out, p)
		}
	}
	return out
}
