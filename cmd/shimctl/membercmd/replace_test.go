package membercmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/record"
	"kineshim/proto"
	"kineshim/raftwitness/join"
)

var shimctl = ShimctlWith(NewNode, NewWitness, NewOperator)

// replacing is a primary that performs the replacements that are allowed.
func replacing(asked *[]*proto.ReplaceRequest) *FakeNode {
	return &FakeNode{OnStatus: Always(Paired()), OnReplace: func(q *proto.ReplaceRequest) *proto.ReplaceResponse {
		*asked = append(*asked, q)
		r := &proto.ReplaceResponse{Done: true, OldServerId: q.Node + "-1", Role: "data"}
		if q.Node == "w" {
			r.Role = "witness"
		}
		if r.Alive = q.Node == "b"; r.Alive && !q.Alive {
			r.Done, r.Reason = false, "b is alive"
		}
		if r.Done && !q.Check {
			r.ServerId, r.Enrolment = q.Node+"-2", []byte("the enrolment")
		}
		return r
	}}
}

func TestWitnessReplace_WritesEnrollmentAndNextSteps(t *testing.T) {
	var asked []*proto.ReplaceRequest
	s, out := Serve(t, replacing(&asked)), filepath.Join(t.TempDir(), "w.json")
	shimctl.Invoke(t, []string{s}, "", "witness", "replace", "--out", out, "--raft", "10.0.0.9:7100").Expect(t,
		exitcode.OK,
		"w gets a new identity in place of w-1.", "will switch to solo mode first",
		"w is now w-2. w-1 is no longer valid.", "raftwitness join w.json",
		"systemctl restart raftwitness")
	b, err := os.ReadFile(out)
	st, serr := os.Stat(out)
	if err != nil || serr != nil || string(b) != "the enrolment" || st.Mode().Perm() != 0o600 {
		t.Errorf("%q, %v, %v", b, err, serr)
	}
	if len(asked) != 2 || !asked[0].Check || asked[1].Check || asked[1].Address != "10.0.0.9:7100" ||
		asked[1].Operator == "" {
		t.Errorf("%v", asked)
	}
	asked = nil
	shimctl.Invoke(t, []string{s}, "", "witness", "replace", "--out", out).Expect(t, exitcode.Usage,
		"stderr: exists: remove it")
	if len(asked) != 0 {
		t.Errorf("asked although the file could not be written: %v", asked)
	}
}

func TestWitnessReplace_WarnsOfAnUnresolvedName(t *testing.T) {
	var asked []*proto.ReplaceRequest
	s, out := Serve(t, replacing(&asked)), filepath.Join(t.TempDir(), "w.json")

	const address = "vps..local:2384" // the empty label fails without a query
	shimctl.Invoke(t, []string{s}, "", "witness", "replace", "--out", out, "--raft", address, "--dry-run").Expect(t,
		exitcode.OK, "stderr: warning: --raft: both servers must be able to resolve vps..local",
		"stderr: multicast (.local) names aren't supported", "Nothing has changed.")
}

func TestNodeReplace_LiveNodeRequiresYes(t *testing.T) {
	var asked []*proto.ReplaceRequest
	s, out := Serve(t, replacing(&asked)), filepath.Join(t.TempDir(), "b.json")
	shimctl.Invoke(t, []string{s}, "", "node", "replace", "b", "--out", out).Expect(t, exitcode.Unsafe,
		"stderr: b was not replaced, nothing has changed: b is alive")
	shimctl.Invoke(t, []string{s}, "", "node", "replace", "b", "--out", out, "--yes", "--dry-run").Expect(t,
		exitcode.OK, "It is still running", "Nothing has changed.")
	if _, err := os.Stat(out); err == nil {
		t.Error("a file was written")
	}
	for _, q := range asked {
		if !q.Check {
			t.Errorf("asked for more than a look: %v", q)
		}
	}
	shimctl.Invoke(t, []string{s}, "", "node", "replace", "b", "--out", out, "--yes").Expect(t, exitcode.OK,
		"kineshim join b.json")
	shimctl.Invoke(t, []string{s}, "", "node", "replace", "w").Expect(t, exitcode.Usage, "stderr: w is the witness")
	shimctl.Invoke(t, []string{s}, "", "node", "replace").Expect(t, exitcode.Usage, "stderr: one node name")
	shimctl.Invoke(t, []string{s}, "", "witness", "replace", "--out", "/nowhere/w.json").Expect(t, exitcode.Failed,
		"stderr: cannot be written")
}

func TestWitnessReplace_PrintsToken(t *testing.T) {
	t.Chdir(t.TempDir())
	token := join.Token{Cluster: "0123456789abcdef", Role: record.Witness, Replaces: "w", Addresses: []string{"a:1"}}
	s := []string{Serve(t, &FakeNode{OnStatus: Always(Paired()),
		OnReplace: func(*proto.ReplaceRequest) *proto.ReplaceResponse {
			return &proto.ReplaceResponse{Done: true, IssuesTokens: true, Role: "witness", Token: token.String()}
		}})}
	shimctl.Invoke(t, s, "", "witness", "replace", "--no-file").Expect(t, exitcode.OK, token.Command())
	shimctl.Invoke(t, s, "", "witness", "replace", "--out", "w.json").Expect(t, exitcode.OK, token.Command(),
		"raftwitness join w.json")
	shimctl.Invoke(t, s, "", "witness", "replace", "--no-file", "--out", "x").Expect(t, exitcode.Usage,
		"stderr: contradict")
	shimctl.Invoke(t, s, "", "witness", "replace", "--valid-for", "0s").Expect(t, exitcode.Usage,
		"stderr: between 1s and 720h")
}

func TestReplace_WritesNoKeyWithoutOut(t *testing.T) {
	t.Chdir(t.TempDir())
	token := join.Token{Cluster: "0123456789abcdef", Role: record.Witness, Replaces: "w", Addresses: []string{"a:1"}}

	for command, want := range map[string]string{
		"node replace b":            token.Command(),
		"node replace b --no-file":  token.Command(),
		"witness replace":           token.Command(),
		"witness replace --no-file": token.Command(),

		"witness replace --remote --raft 192.0.2.1": "--raft 192.0.2.1:2384 --out - | ssh 192.0.2.1",
	} {
		var last *proto.ReplaceRequest
		s := Serve(t, &FakeNode{OnStatus: Always(Paired()), OnReplace: func(q *proto.ReplaceRequest) *proto.ReplaceResponse {
			last = q
			return &proto.ReplaceResponse{Done: true, IssuesTokens: true, Remote: q.Remote, Token: token.String()}
		}})
		shimctl.Invoke(t, []string{s}, "", strings.Fields(command)...).Expect(t, exitcode.OK, want)

		if last.Check || last.NoFile == last.Remote {
			t.Errorf("%s: the last request is %v; want a replacement, with a key only for a remote witness", command, last)
		}
		if files, err := os.ReadDir("."); len(files) > 0 || err != nil {
			t.Errorf("%s: ReadDir() = %v, %v; want no files", command, files, err)
		}
	}
}

func TestNodeReplace_LeadsToLaterSteps(t *testing.T) {
	var asked []*proto.ReplaceRequest
	s, out := Serve(t, replacing(&asked)), filepath.Join(t.TempDir(), "b.json")
	shimctl.Invoke(t, []string{s}, "", "node", "replace", "b", "--out", out, "--yes").Expect(t, exitcode.OK,
		"deleting the old Node: see docs/operate/replace.md")
}
