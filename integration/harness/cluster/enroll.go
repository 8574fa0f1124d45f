package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/proto"
)

// Replace re-enrolls the node through the primary, as an operator does, and joins its directory
// with the new identity. It starts nothing. alive allows replacing an active member.
func (c *Cluster) Replace(ctx context.Context, primary, node string, alive bool) error {
	control, err := c.Control(primary)
	if err != nil {
		return err
	}
	resp, err := control.Replace(ctx, &proto.ReplaceRequest{Node: c.Name(node), Operator: "test", Alive: alive})
	if err == nil && !resp.GetDone() {
		err = errors.New(resp.GetReason())
	}
	if err != nil {
		return fmt.Errorf("replace %s: %w", node, err)
	}
	c.opts.Log.Info("replaced", "node", node, "old", resp.GetOldServerId(), "new", resp.GetServerId())
	if c.Running(node) {
		if err := c.KillNode(node); err != nil {
			return err
		}
	}
	path := filepath.Join(c.dir, resp.GetServerId()+".json")
	if err := os.WriteFile(path, resp.GetEnrolment(), 0o600); err != nil {
		return err
	}
	defer os.Remove(path)
	return c.Join(ctx, node, path)
}

// Join joins the node's directory with the enrollment in the file. The node must be stopped.
func (c *Cluster) Join(ctx context.Context, node, enrolment string) error {
	_, err := c.run(ctx, node, "", "join", enrolment)
	return err
}

// JoinWithToken joins the node's directory with the token, and returns the command's output.
func (c *Cluster) JoinWithToken(ctx context.Context, node, token string) (string, error) {
	return c.run(ctx, node, token, "join")
}

// run runs init or join for a node, with the given input, and returns the output.
func (c *Cluster) run(ctx context.Context, node, typed, verb string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, c.binary(node), append([]string{verb, "--config", c.configPath(node)}, args...)...)
	cmd.Stdin = strings.NewReader(typed)
	out, err := outputWithMounts(cmd, c.opts.Mounts[node])
	if err != nil {
		return "", fmt.Errorf("%s on %s: %w\n%s", verb, node, err, out)
	}
	return string(out), nil
}

const identityFile = "identity.json"

// RaftDir is where the node keeps its Raft log. It changes when the node is re-enrolled.
func (c *Cluster) RaftDir(node string) (string, error) {
	// The witness has a directory for each of its clusters; here there is one.
	ids, _ := filepath.Glob(filepath.Join(c.DataDir(node), "*", identityFile)) // the pattern is well formed
	base, first := c.DataDir(node), "raft"
	if !isDataNode(node) {
		if len(ids) != 1 {
			return "", fmt.Errorf("the witness %s is in %d clusters", node, len(ids))
		}
		base, first = filepath.Dir(ids[0]), ""
	}
	b, err := os.ReadFile(filepath.Join(base, identityFile))
	if err != nil {
		return "", err
	}
	var id struct {
		ServerID    string
		Incarnation uint64
	}
	if err := json.Unmarshal(b, &id); err != nil {
		return "", fmt.Errorf("read the identity of %s: %w", node, err)
	}
	if id.Incarnation == 0 {
		return filepath.Join(base, first), nil
	}
	return filepath.Join(base, "raft-"+id.ServerID), nil
}

// Wipe empties a Raft directory except for the voter's identity and certificates.
func Wipe(dir string) error { return Empty(dir, identityFile, "tls") }

// Empty removes everything in a directory except some files. The directory may be a mount point.
func Empty(dir string, but ...string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !slices.Contains(but, e.Name()) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
