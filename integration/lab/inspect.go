package lab

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A row can see everything about a node: its log, its metrics, its files and its database.

// lastLine returns the last line of the node's log that contains the text.
func (t *Trial) lastLine(node, text string) string {
	b, err := os.ReadFile(t.LogPath(node))
	t.Must(err)
	last := ""
	for line := range strings.Lines(string(b)) {
		if strings.Contains(line, text) {
			last = strings.TrimSpace(line)
		}
	}
	return last
}

// logs waits until the node's log contains the text.
func (t *Trial) logs(node, text string) {
	t.untilTrue("the log of "+node+" says: "+text, serveWithin, func() bool { return t.lastLine(node, text) != "" })
}

// metric returns the value of a metric with one set of labels, read on the node's host as
// Prometheus does.
func (t *Trial) metric(node, name string) float64 {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return t.Net.Dial(ctx, node, address)
		}}}
	answer, err := client.Get(t.HTTPURL(node) + "/metrics")
	t.Must(err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	t.Must(err)
	line := regexp.MustCompile(`(?m)^` + name + `(?:\{[^}]*\})? (.*)$`).FindSubmatch(page)
	if line == nil {
		t.Fatalf("%s has no metric %s", node, name)
	}
	var value float64
	_, err = fmt.Sscan(string(line[1]), &value)
	t.Must(err)
	return value
}

func (t *Trial) pgdata(node string) string { return filepath.Join(t.DataDir(node), "pgdata") }

// diverged returns the directories in which the node keeps writes that exist nowhere else.
func (t *Trial) diverged(node string) []string {
	out, _ := filepath.Glob(filepath.Join(t.DataDir(node), "diverged", "[^.]*")) // the pattern is well formed
	return out
}

// keptTail checks that the node has kept a new tail since before. It keeps only the newest few, so
// counting them proves nothing.
func (t *Trial) keptTail(node string, before []string) {
	if !slices.ContainsFunc(t.diverged(node), func(name string) bool { return !slices.Contains(before, name) }) {
		t.Failf("%s has not saved its diverged writes", node)
	}
}

// postgresPort is PostgreSQL's port on the lab's hosts.
const postgresPort = 5433

// SQL is Query with a timeout.
func (t *Trial) SQL(node, statement string) (string, error) {
	ctx, cancel := context.WithTimeout(t.ctx, time.Minute)
	defer cancel()
	return t.Query(ctx, node, statement)
}

func (t *Trial) query(node, statement string) string {
	out, err := t.SQL(node, statement)
	t.Must(err)
	return out
}

// number is query for a statement that returns a number.
func (t *Trial) number(node, statement string) (value float64) {
	_, err := fmt.Sscan(t.query(node, statement), &value)
	t.Must(err)
	return value
}
