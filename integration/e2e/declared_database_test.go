package e2e

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kineshim/databases/declared"
	"kineshim/databases/declared/declaredtest"
	"kineshim/internal/rootjob"
	"kineshim/testkit/k3stest"
)

// jobRunner connects to a node's control socket, as root's units do.
func (r *rig) jobRunner(node string) rootjob.Runner {
	return rootjob.Runner{Dial: func(context.Context) (*rootjob.Daemon, error) {
		conn, err := grpc.NewClient("unix:"+r.SocketPath(node), grpc.WithTransportCredentials(insecure.NewCredentials()))
		return &rootjob.Daemon{Conn: conn}, err
	}}
}

// runDeclaredJob runs it on the nodes at once.
func (r *rig) runDeclaredJob(t *testing.T, api *declaredtest.API, nodes ...string) {
	t.Helper()
	began := time.Now()
	var running sync.WaitGroup
	for _, node := range nodes {
		running.Go(func() {
			if err := r.jobRunner(node).Run(t.Context(), declared.Job(api.Kubeconfig)); err != nil {
				t.Errorf("the job on %s: %v", node, err)
			}
		})
	}
	running.Wait()
	t.Logf("the job on %v took %v", nodes, time.Since(began).Round(time.Millisecond))
}

func TestDeclaredDatabase_ThroughFailover(t *testing.T) {
	r, primary, standby := startDatabaseCLI(t)
	ctx, api := t.Context(), declaredtest.New(t)
	withAPI := " --kubeconfig " + api.Kubeconfig
	expectEvent := func(ref, want string) {
		t.Helper()
		if got := api.Events()[ref]; !strings.Contains(got, want) {
			t.Errorf("%s has the Event %q, want %q", ref, got, want)
		}
	}
	query := func(ref, sql string) {
		t.Helper()
		conn, err := pgx.Connect(ctx, string(api.Secrets()[ref].Data["uri"]))
		must(t, err)
		defer conn.Close(ctx)
		_, err = conn.Exec(ctx, sql)
		must(t, err)
	}

	api.Put(declaredtest.Request("web/db", "name=shop", "extensions=citext", "password=open sesame"))
	r.runDeclaredJob(t, api, primary.node, standby.node)
	if reads, writes := api.TakeCounts(); reads+writes > 0 {
		t.Errorf("without the permission, the job has sent %d requests to Kubernetes", reads+writes)
	}

	standby.run("allow web other", "", 0, "other, web")
	d, err := r.jobRunner(primary.node).Dial(ctx)
	must(t, err)
	defer d.Close()
	if err := r.jobRunner(primary.node).Run(ctx, declared.Job(api.Kubeconfig)); err == nil || len(api.Events()) > 0 {
		t.Errorf("the job has served a cluster that is stored elsewhere: %v", err)
	}
	const uidField = 5
	_, err = d.KV().Put(ctx, &etcdserverpb.PutRequest{
		Key:   []byte("/registry/namespaces/kube-system"),
		Value: k3stest.Object(k3stest.Field(uidField, []byte(declaredtest.ClusterUID))),
	})
	must(t, err)

	r.runDeclaredJob(t, api, primary.node, standby.node)
	expectEvent("web/db", declared.Ready)
	query("web/db-app", "CREATE TABLE t AS SELECT 'a'::citext")
	api.TakeCounts()
	r.runDeclaredJob(t, api, standby.node)
	if _, writes := api.TakeCounts(); writes > 0 {
		t.Errorf("an idle run has written %d times", writes)
	}

	must(t, r.KillNode(primary.node))
	primary, standby = standby, primary
	r.eventually(t, "the failover", func(context.Context) error { return prints(primary.command("list"+withAPI), 0) })
	api.Put(declaredtest.Request("other/shop"))
	api.Put(declaredtest.Request("other/legacy"))
	api.Put(declaredtest.Request("other/wiki"))
	r.runDeclaredJob(t, api, primary.node)
	expectEvent("other/shop", "is taken")
	expectEvent("other/legacy", "is taken")
	query("other/wiki-app", "SELECT 1")
	query("web/db-app", "TABLE t") // without a virtual address, the Secret follows the primary

	r.start(t, standby.node)
	r.waitArmed(t)
	standby.edit("", `sed -i '/- other$/d'`, 5, "the permission for other")
	standby.edit("--yes", `sed -i '/^  databases:/,$d'`, 0, "kept the databases", "shop, wiki")
	list := string(standby.output(standby.command("list" + withAPI)))
	t.Logf("\n%s", list)
	if !strings.Contains(list, "other/shop: REFUSED") || !strings.Contains(list, "owned by the namespace web") ||
		strings.Contains(list, "sesame") {
		t.Error("the list lacks the refusal or the owner, or has the password")
	}

	standby.run("drop shop --yes"+withAPI, "", 1, "still asks for shop")
	standby.run("drop shop --yes --kubeconfig "+api.Kubeconfig+".missing", "", 1, "can't check")
	api.Delete("web")
	standby.run("list"+withAPI, "", 0, "No Secret in web asks for shop")
	api.Put(declaredtest.Request("web/shop"))
	r.runDeclaredJob(t, api, primary.node, standby.node)
	query("web/shop-app", "TABLE t")

	standby.run("create legacy --namespace other", "", 0, "now belongs to the namespace other")
	r.runDeclaredJob(t, api, standby.node)
	query("other/legacy-app", "SELECT 1")

	standby.run("disallow --all", "", 0, "No namespace")
	query("web/shop-app", "TABLE t")
	api.Delete("web")
	standby.run("drop shop --yes"+withAPI, "", 0, "Dropped")
}
