package main

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/reflect/protoreflect"

	"kineshim/cmd/shimctl/doctorcmd"
	"kineshim/cmd/shimctl/internal/client"
	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/doctor/finding"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	root := newRoot(command.NewApp(nil, nil, nil))
	root.InitDefaultCompletionCmd()
	environment := []string{"environment " + client.SocketEnv, "environment " + client.CredentialsEnv}
	surface.Manual.Check(t, "shimctl", commandsOf(root), environment, importEnvironment(t), exitCodes(t), jsonOutput(t))
}

// commandsOf lists a command and its flags, and recursively its subcommands.
func commandsOf(c *cobra.Command) []string {
	path := strings.TrimPrefix(c.CommandPath(), c.Root().Name()) // with a space before each word
	var items []string
	if c.HasParent() {
		items = append(items, "command"+path)
	}
	for _, alias := range c.Aliases {
		items = append(items, "command"+path+", also "+alias)
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		items = append(items, "flag"+path+" --"+f.Name+": "+surface.WithDefault(f.Value.Type(), f.DefValue))
		if f.Shorthand != "" {
			items = append(items, "flag"+path+" -"+f.Shorthand+": --"+f.Name)
		}
		if f.NoOptDefVal != "" && f.Value.Type() != "bool" {
			items = append(items, "flag"+path+" --"+f.Name+" without a value: "+f.NoOptDefVal)
		}
	})
	for _, below := range c.Commands() {
		items = append(items, commandsOf(below)...)
	}
	return items
}

func exitCodes(t *testing.T) (items []string) {
	refuse := func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error) {
		return &proto.PromoteResponse{Reason: "b is not in sync"}, nil
	}
	armed := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	notArmed := Serve(t, &FakeNode{OnStatus: Always(Cloning()), OnPromote: refuse})
	down := Serve(t, &FakeNode{OnStatus: Always(Orphaned())})
	damaged := Serve(t, &FakeNode{OnStatus: Always(Paired()),
		VerifyResults: []*proto.VerifyResponse{{Result: proto.VerifyIntact}, {Result: proto.VerifyDamaged}}})
	for _, c := range []struct{ when, socket, args string }{
		{"status, failover is armed", armed, "status"},
		{"status, failover is not armed", notArmed, "status"},
		{"status, nobody serves", down, "status"}, // released
		{"no node answers", DeadSocket(t), "status"},
		{"refused because it is not safe", notArmed, "promote b"},
		{"verify, a copy is damaged", damaged, "verify"},
		{"called wrongly", armed, "nonsense"},
	} {
		items = append(items, surface.Exit(c.when,
			shimctl.Invoke(t, []string{c.socket}, "", strings.Fields(c.args)...).Code)...)
	}
	return items
}

// jsonOutput is what each command prints with -o json when every field is populated.
func jsonOutput(t *testing.T) (items []string) {
	var st proto.StatusResponse
	fill(st.ProtoReflect())
	verified := &proto.VerifyResponse{Result: proto.VerifyIntact}
	fill(verified.ProtoReflect())
	s := []string{Serve(t, &FakeNode{OnStatus: Always(&st), Events: []*proto.HistoryEvent{{}},
		VerifyResults: []*proto.VerifyResponse{verified, verified}})}
	for _, args := range [][]string{{"status"}, {"history"}, {"verify"},
		{"snapshot", "status", SnapshotFile(t, SnapshotOf(t, 1, false))}} {
		name := strings.Join(args[:min(len(args), 2)], " ")
		items = append(items, surface.Document(t, name+" -o json",
			shimctl.Invoke(t, s, "", append(args, "-o", "json")...).Stdout)...)
	}
	// The manual shows nothing of the state that servers exchange. surface.Wire has its fields.
	items = slices.DeleteFunc(items, func(item string) bool { return strings.Contains(item, " nodes[].state.") })

	found := finding.Group{Check: "ports"}
	found.Fail(healthcode.MemberUnreachable, "open the port", "timeout")
	report := finding.Report{Node: "a", Cluster: "c-7f3a", Other: "b", Findings: found.All}
	var out bytes.Buffer
	_ = doctorcmd.ShowReport(&out, report, doctorcmd.Display{Format: command.JSON}) // the error is the exit code
	return append(items, surface.Document(t, "doctor -o json", out.String())...)
}

// fill sets every message field and adds one element to each list.
func fill(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case f.IsList():
			list := m.Mutable(f).List()
			element := list.NewElement()
			if f.Message() != nil {
				fill(element.Message())
			}
			list.Append(element)
		case f.Message() != nil:
			fill(m.Mutable(f).Message())
		}
	}
}
