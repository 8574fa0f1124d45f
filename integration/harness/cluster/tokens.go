package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
)

// Network is a part of loopback in which each member has an address of its own, with the usual
// ports.
type Network string

// Loopback returns one of 65,000 networks, so that clusters don't collide.
func Loopback() Network { return Network(fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))) }

func (n Network) Address(node string) string {
	return fmt.Sprint(n, 1+slices.Index(Nodes, node))
}

// printedToken matches a token in what init prints, and the program that it is for.
var printedToken = regexp.MustCompile(`(?m)^ +echo (kj1\S+) \| (kineshim|raftwitness) join$`)

// createByTokens creates the cluster as an operator does on three machines. The nodes run when it
// returns.
func (c *Cluster) createByTokens(ctx context.Context) error {
	free, err := choosePorts(c.opts.Prefer)
	if err != nil {
		return err
	}
	c.plan.Ports, c.plan.Hosts = map[string]Ports{}, map[string]string{}
	for _, node := range Nodes {
		c.plan.Hosts[node] = c.opts.Network.Address(node)
		c.plan.Ports[node] = Ports{Client: free[node].Client, HTTP: free[node].HTTP, Raft: placedPorts.Raft}
	}
	printed, err := c.command(ctx, "", A, "init")
	if err != nil {
		return err
	}
	tokens := map[string]string{}
	for _, m := range printedToken.FindAllStringSubmatch(printed, -1) {
		tokens[m[2]] = m[1]
	}
	if len(tokens) != 2 {
		return fmt.Errorf("want two tokens, but init printed\n%s", printed)
	}
	for node, b := range c.opts.AfterInit {
		if err := c.ChangeRelease(node, b); err != nil {
			return err
		}
	}
	if err := c.configure(A, c.opts.Extra[A]); err != nil {
		return err
	}
	if err := c.Start(ctx, A); err != nil {
		return err
	}
	return c.joinByTokens(ctx, tokens)
}

// joinByTokens joins the other two, both at once since each waits for the other, and starts them.
func (c *Cluster) joinByTokens(ctx context.Context, tokens map[string]string) error {
	// By default the witness listens on all addresses, including those of the other nodes.
	ports := c.plan.Ports[Witness]
	if err := c.configure(Witness, fmt.Sprintf("node: %s\ndata_dir: %s\nlisten: %s:%d\nhttp_listen: 127.0.0.1:%d\n%s",
		Witness, c.DataDir(Witness), c.plan.Hosts[Witness], ports.Raft, ports.HTTP, c.opts.Extra[Witness])); err != nil {
		return err
	}
	joined := make(chan error)
	for node, program := range map[string]string{B: "kineshim", Witness: "raftwitness"} {
		go func() {
			_, err := c.command(ctx, tokens[program], node, "join")
			joined <- err
		}()
	}
	if err := errors.Join(<-joined, <-joined); err != nil {
		return err
	}
	if err := c.configure(B, c.opts.Extra[B]); err != nil {
		return err
	}
	return c.StartAll(ctx)
}

// command runs init or join for a node as an operator types it.
func (c *Cluster) command(ctx context.Context, typed, node, verb string) (string, error) {
	args := []string{"--advertise", c.plan.Hosts[node]}
	if isDataNode(node) {
		args = append(args, "--name", node, "--data-dir", c.DataDir(node),
			"--client-listen", c.ClientURL(node), "--http-listen", strings.TrimPrefix(c.HTTPURL(node), "http://"))
	}
	if verb == "init" {
		args = append(args, c.opts.InitFlags...)
	}
	return c.run(ctx, node, typed, verb, args...)
}

func (c *Cluster) configure(node, lines string) error {
	if lines == "" {
		return nil
	}
	f, err := os.OpenFile(c.configPath(node), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(lines)
	return errors.Join(err, f.Close())
}
