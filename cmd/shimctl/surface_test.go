package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/reflect/protoreflect"

	"kineshim/proto"
	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	root := (&app{}).rootCommand()
	root.InitDefaultCompletionCmd()
	environment := []string{"environment " + socketEnv, "environment " + credentialsEnv}
	surface.Check(t, "shimctl", commandsOf(root), environment, exitCodes(t), jsonOutput(t))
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
	armed := serve(t, &control{status: always(paired())})
	notArmed := serve(t, &control{status: always(cloning()), promote: refuse})
	down := serve(t, &control{status: always(orphaned())})
	damaged := serve(t, &control{status: always(paired()),
		verify: []*proto.VerifyResponse{{Result: proto.VerifyIntact}, {Result: proto.VerifyDamaged}}})
	for _, c := range []struct{ when, socket, args string }{
		{"status, failover is armed", armed, "status"},
		{"status, failover is not armed", notArmed, "status"},
		{"status, nobody serves", down, "status"}, // released
		{"no node answers", deadSocket(t), "status"},
		{"refused because it is not safe", notArmed, "promote b"},
		{"verify, a copy is damaged", damaged, "verify"},
		{"called wrongly", armed, "nonsense"},
	} {
		items = append(items, surface.Exit(c.when, invoke(t, []string{c.socket}, "", strings.Fields(c.args)...).code)...)
	}
	return items
}

// jsonOutput is what each command prints with -o json when every field is populated.
func jsonOutput(t *testing.T) (items []string) {
	var st proto.StatusResponse
	fill(st.ProtoReflect())
	verified := &proto.VerifyResponse{Result: proto.VerifyIntact}
	fill(verified.ProtoReflect())
	s := []string{serve(t, &control{status: always(&st), events: []*proto.HistoryEvent{{}},
		verify: []*proto.VerifyResponse{verified, verified}})}
	for _, args := range [][]string{{"status"}, {"history"}, {"verify"},
		{"snapshot", "status", snapshotFile(t, snapshotOf(t, 1, false))}} {
		name := strings.Join(args[:min(len(args), 2)], " ")
		items = append(items, surface.Document(t, name+" -o json", invoke(t, s, "", append(args, "-o", "json")...).stdout)...)
	}
	var out bytes.Buffer
	_ = (&app{stdout: &out}).showReport(sickly(), asJSON) // the error is the exit code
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
