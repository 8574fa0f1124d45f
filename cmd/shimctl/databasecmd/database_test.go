package databasecmd

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/databases/appsecret"
	"kineshim/proto"
	"kineshim/testkit/k3stest"
)

var shimctl = ShimctlWith(NewDatabase)

// fakeDatabases is a node with the databases shop and wiki. It serves one command.
type fakeDatabases struct {
	proto.UnimplementedDatabasesServer
	password string
	refusal  error
	store    FakeDatastore
	major    uint32
	login    *proto.DatabaseLogin
	vips     []*proto.VipState
	// changes has a line for each accepted change, and dump what an import has sent.
	changes, dump SyncBuffer
}

func (f *fakeDatabases) List(context.Context, *proto.ListDatabasesRequest) (*proto.ListDatabasesResponse, error) {
	return &proto.ListDatabasesResponse{Databases: []*proto.DatabaseInfo{
		{Name: "shop"}, {Name: "wiki", Configured: true},
	}}, nil
}

func (f *fakeDatabases) Create(_ context.Context, r *proto.CreateDatabaseRequest) (*proto.DatabaseLogin, error) {
	fmt.Fprintf(&f.changes, "create %s plainText=%t newPassword=%t\n", r.Name, r.AcceptPlainText, r.NewPassword)
	return &proto.DatabaseLogin{Name: r.Name, User: "clerk", Password: []byte(f.password),
		Host: "2001:db8::1", Port: "5432", Tls: true, Notes: []string{"a note"}}, nil
}

func (f *fakeDatabases) Drop(_ context.Context, r *proto.DatabaseRequest) (*proto.DatabaseNotes, error) {
	if f.refusal != nil {
		return nil, f.refusal
	}
	fmt.Fprintln(&f.changes, "drop", r.Name)
	return &proto.DatabaseNotes{}, nil
}

func (f *fakeDatabases) Import(in proto.Databases_ImportServer) error {
	if f.refusal != nil {
		return f.refusal
	}

	r, err := in.Recv()
	if err != nil {
		return err
	}
	if _, err := io.Copy(&f.dump, proto.ReceiveDump(r, in.Recv)); err != nil {
		return err
	}

	fmt.Fprintf(&f.changes, "import %s replace=%t\n", r.Name, r.Replace)
	return in.SendAndClose(&proto.DatabaseNotes{})
}

// run returns when both shimctl and the node's handlers have finished.
func (f *fakeDatabases) run(t *testing.T, stdin, line string, more ...string) Result {
	t.Helper()
	st := Paired()
	st.Member(st.Node).State.Vips = f.vips
	st.Member(st.Primary).State.PostgresMajor = f.major

	var server *grpc.Server
	socket := Serve(t, &FakeNode{OnStatus: Always(st)}, f.store.Register, func(s *grpc.Server) {
		server = s
		proto.RegisterDatabasesServer(s, f)
	})
	defer server.GracefulStop()

	return shimctl.Invoke(t, []string{socket}, stdin, append(strings.Fields("database "+line), more...)...)
}

func (f *fakeDatabases) expectChanges(t *testing.T, want string) {
	t.Helper()
	if got := strings.TrimSpace(f.changes.String()); got != want {
		t.Errorf("changes = %q, want %q", got, want)
	}
}

func TestDrop_RequiresConfirmationWithName(t *testing.T) {
	for _, c := range []struct {
		name, line, stdin string
		code              int
		want              string
	}{
		{"confirmed", "drop shop", "drop shop\n", exitcode.OK, "drop shop"},
		{"--yes", "drop shop --yes", "", exitcode.OK, "drop shop"},
		{"no answer", "drop shop", "", exitcode.Failed, ""},
		{"only yes", "drop shop", "yes\n", exitcode.Failed, ""},
		{"another database", "drop shop", "drop wiki\n", exitcode.Failed, ""},
		{"unknown database", "drop blog", "drop blog\n", exitcode.Failed, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var f fakeDatabases
			f.run(t, c.stdin, c.line).Expect(t, c.code)
			f.expectChanges(t, c.want)
		})
	}
}

func TestDatabase_BadUsageChangesNothing(t *testing.T) {
	for _, line := range []string{
		"drop --yes", "drop shop wiki --yes", "import", "import shop a.sql b.sql", "psql shop wiki", "psql -- shop",
		"create", "create shop wiki", "create shop --connections many", "create shop -o xml",
		"create shop --secret app", "create shop --secret default/App", "create shop --secret a/b/c",
		"disallow", "allow Shop", "allow *",
	} {
		t.Run(line, func(t *testing.T) {
			var f fakeDatabases
			f.run(t, "", line).Expect(t, exitcode.Usage)
			f.expectChanges(t, "")
		})
	}
}

// largeDump takes several messages.
var largeDump = strings.Repeat("SELECT 1;\n", proto.DumpChunk/4)

func TestDatabase_PassesOnRefusal(t *testing.T) {
	for code, refusal := range map[int]error{
		exitcode.Failed: errors.New("injected refusal"),
		exitcode.Unsafe: status.Error(codes.FailedPrecondition, "injected refusal"),
	} {
		for _, line := range []string{"drop shop --yes", "import shop"} {
			f := fakeDatabases{refusal: refusal}
			r := f.run(t, largeDump, line)

			r.Expect(t, code, "stderr: injected refusal")
			if r.Stdout != "" {
				t.Errorf("%s printed %q, want no report of success", line, r.Stdout)
			}
		}
	}
}

// The node replaces the database when the stream is closed, so a read error must cancel it instead.
func TestImport_CompletesOnlyWithWholeDump(t *testing.T) {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := io.WriteString(w, largeDump)
	k3stest.Must(t, err)
	k3stest.Must(t, w.Close())
	gzipped := compressed.String()
	withoutTrailer := gzipped[:len(gzipped)-8]

	t.Chdir(t.TempDir())
	k3stest.WriteFiles(t, ".", map[string]string{"dump.gz": gzipped})

	for _, c := range []struct {
		name, args, stdin string
		code              int
		want              string
	}{
		{"standard input", "", largeDump, exitcode.OK, "import shop replace=false"},
		{"gzipped file", "dump.gz --replace", "", exitcode.OK, "import shop replace=true"},
		{"truncated", "--replace", withoutTrailer, exitcode.Failed, ""},
		{"wrong checksum", "--replace", withoutTrailer + "12345678", exitcode.Failed, ""},
		{"missing file", "missing.sql --replace", largeDump, exitcode.Failed, ""},
		{"directory", ". --replace", largeDump, exitcode.Failed, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var f fakeDatabases
			f.run(t, c.stdin, "import shop "+c.args).Expect(t, c.code)

			f.expectChanges(t, c.want)
			if got := f.dump.String(); c.code == exitcode.OK && got != largeDump {
				t.Errorf("the node got %d bytes that differ from the dump, want its %d", len(got), len(largeDump))
			}
		})
	}

	new(fakeDatabases).run(t, withoutTrailer+"12345678", "import shop").Expect(t, exitcode.Failed, "stderr: without -t")
}

const defaultCreate = "create shop plainText=false newPassword=false"

func TestCreate_JSONEscapesCredentials(t *testing.T) {
	f := fakeDatabases{password: `a:b@c/d?e&f\g %`}
	r := f.run(t, "", "create shop -o json")
	r.Expect(t, exitcode.OK)
	f.expectChanges(t, defaultCreate)

	var keys map[string]string
	k3stest.Must(t, json.Unmarshal([]byte(r.Stdout), &keys))
	if got, want := keys["pgpass"], `2001\:db8\:\:1:5432:shop:clerk:a\:b@c/d?e&f\\g %`+"\n"; got != want {
		t.Errorf("pgpass = %q, want %q", got, want)
	}

	parsed, err := pgconn.ParseConfig(keys["uri"])
	k3stest.Must(t, err)
	requiresTLS := parsed.TLSConfig != nil && len(parsed.Fallbacks) == 0
	got := [...]any{parsed.Host, parsed.Database, parsed.User, parsed.Password, requiresTLS}
	if want := [...]any{"2001:db8::1", "shop", "clerk", f.password, true}; got != want {
		t.Errorf("a driver reads %s as %v, want %v", keys["uri"], got, want)
	}
}

func TestCreate_RefusesToOverwriteSecret(t *testing.T) {
	secretOf := func(database string) core.Secret {
		return core.Secret{Annotations: map[string]string{appsecret.Annotation: database}}
	}
	objects := map[string]any{
		"/api/v1/namespaces/kube-system":             core.Namespace{ObjectMeta: metav1.ObjectMeta{UID: "ours"}},
		"/api/v1/namespaces/default":                 core.Namespace{},
		"/api/v1/namespaces/default/secrets/foreign": core.Secret{},
		"/api/v1/namespaces/default/secrets/wiki":    secretOf("wiki"),
		"/api/v1/namespaces/default/secrets/shop":    secretOf("shop"),
	}

	for _, c := range []struct{ name, secret, storedCluster, want string }{
		{"not written by shimctl", "default/foreign", "ours", ""},
		{"of another database", "default/wiki", "ours", ""},
		{"in a missing namespace", "missing/shop", "ours", ""},
		{"in another cluster", "default/shop", "theirs", ""},
		{"with an unknown password", "default/shop", "ours", defaultCreate},
	} {
		t.Run(c.name, func(t *testing.T) {
			const uidField = 5
			var f fakeDatabases
			namespace := k3stest.Object(k3stest.Field(uidField, []byte(c.storedCluster)))
			f.store.Set("/registry/namespaces/kube-system", string(namespace))
			kubeconfig := ServeKubernetes(t, t.TempDir(), objects)

			f.run(t, "", "create shop", "--secret", c.secret, "--kubeconfig", kubeconfig).Expect(t, exitcode.Failed)
			f.expectChanges(t, c.want)
		})
	}
}
