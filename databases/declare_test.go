package databases

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"kineshim/databases/declared/declaredtest"
	"kineshim/internal/config/settings"
	"kineshim/postgres"
	pb "kineshim/proto"
)

const isReady = "Normal DatabaseReady"

func TestDeclare_KeepsDataThroughChanges(t *testing.T) {
	p := newPair(t)
	p.allow("a", "b")
	p.request(isReady, "a/db", "name=shop", "password=first password")
	p.expectQuery("a/db-app", "CREATE TABLE t AS SELECT 7", "")

	p.request(isReady, "a/db", "name=shop", "password=second password", "extensions=citext, hstore")
	p.expectQuery("a/db-app", "SELECT 'A'::citext = 'a'", "t")
	if got := string(p.api.Secrets()["a/db-app"].Data["password"]); got != "first password" {
		t.Errorf("the password is %q, want the first one", got)
	}
	if reads := p.expectIdle(); reads != 4 {
		t.Errorf("an idle run reads %d times, want a list and three objects", reads)
	}

	p.request("can't be renamed", "a/db", "name=store")
	p.request("locale can't be changed", "a/db", "name=shop", "locale=C.UTF-8")
	damaged := p.api.Secrets()["a/db-app"]
	damaged.Data["password"], damaged.Data["added"] = nil, []byte("kept")
	p.api.Put(damaged)
	p.expectEvent("a/db", "locale can't be changed")
	p.expectQuery("a/db-app", "TABLE t", "7")
	if string(p.api.Secrets()["a/db-app"].Data["added"]) != "kept" {
		t.Error("the rewrite has removed another key")
	}

	p.api.Delete("a")
	p.request("the name shop is taken", "b/shop")
	p.request(isReady, "a/shop")
	p.expectQuery("a/shop-app", "TABLE t", "7")

	_, err := p.primary().Permit(p.ctx, &pb.PermitDatabasesRequest{Namespaces: []string{"*"}, Withdraw: true})
	p.must(err)
	p.expectEvent("a/shop", "may not ask")
	p.expectQuery("a/shop-app", "TABLE t", "7")
	if answer, err := p.Declare(p.ctx, &pb.DeclareDatabaseRequest{Namespace: "a", Name: "shop"}); answer.Login != nil {
		t.Errorf("Declare() without the permission = %v, %v; want no login", answer, err)
	}
}

func TestDeclare_RefusesHostileRequests(t *testing.T) {
	p := newPair(t)
	_, err := p.create(&pb.CreateDatabaseRequest{Name: "removed", User: "leftover"})
	p.must(err)
	p.must(p.configSet(p.primary(), "applications: {listen: ['"+listen+"'], requests: {namespaces: ['*']}, databases: "+
		"[{name: ledger, user: clerk, password_file: /pw, copies: [ledger_old]}]}"))
	before := p.primary().applied.Load()
	verifier, err := postgres.SCRAMVerifier("long password")
	p.must(err)

	for i, c := range [][2]string{
		{"name=ledger", "taken"}, {"name=clerk", "taken"}, {"name=ledger_old", "taken"}, {"name=leftover", "taken"},
		{"name=removed", "taken"},
		{"name=kine", "reserved"}, {"name=kineshim", "reserved"}, {"name=kubernetes", "reserved"},
		{"name=pg_read_all_data", "reserved"}, {"name=Ledger", "not a valid name"},
		{`name=x"; DROP ROLE clerk; --`, "not a valid name"}, {"name=" + strings.Repeat("x", 64), "not a valid name"},
		{"name=" + strings.Repeat("x", 100_000), "too long"}, {"locales=C", "unknown"},
		{"locale=C' TEMPLATE kubernetes --", "not the name of a locale"}, {"locale=xx_XX.UTF-8", "not installed"},
		{"extensions=../../x", "not the name of an extension"}, {"extensions=nosuch", "not installed"},
		{"extensions=citext@1.4", "without versions"}, {"extensions=citext citext", "twice"},
		{"extensions=file_fdw", "trusted"}, {"extensions=dblink", "trusted"},
		{"password=sesame", "password must be"}, {"password=open sesame\n", "password must be"},
		{"password=" + verifier, "password must be"}, {"password=" + strings.Repeat("sesame", 9999), "password must be"},
	} {
		ref := fmt.Sprintf("n%d/db", i)
		p.request(c[1], ref, c[0])
		p.expectNoSecret(ref + "-app")
		if event := p.api.Events()[ref]; !strings.HasPrefix(event, "Warning") || strings.Contains(event, "sesame") {
			t.Errorf("%.40s: got the Event %q, want a warning without the password", c[0], event)
		}
		p.api.Delete(ref)
	}

	mislabeled := declaredtest.Request("a/db")
	mislabeled.Labels["kineshim/database"] = "shop"
	p.api.Put(mislabeled)
	p.expectEvent("a/db", `must be "true"`)
	p.api.Put(&core.Secret{Namespace: "a", Name: "mine-app", Data: map[string][]byte{"password": []byte("mine")}})
	p.request("isn't kineshim's", "a/mine")
	p.request("too long", "a/"+strings.Repeat("x", 250), "name=x")

	p.expectIdle()
	if p.primary().applied.Load() != before {
		t.Error("a refused request has changed the settings")
	}
}

func TestDeclare_ListedAndRejectedExtensions(t *testing.T) {
	p := newPair(t)
	p.allow("a")
	p.request("shimctl database allow --extension pg_buffercache", "a/shop", "extensions=pg_buffercache")
	_, err := p.primary().Permit(p.ctx, &pb.PermitDatabasesRequest{Extensions: []string{"pg_buffercache"}})
	p.must(err)
	p.expectEvent("a/shop", isReady)
	for _, name := range []string{"dblink", "nosuch", "../x"} {
		_, err = p.primary().Permit(p.ctx, &pb.PermitDatabasesRequest{Extensions: []string{name}})
		expectError(t, err, name)
	}

	// The database's dumps couldn't be restored with a listed extension that conflicts with its tables.
	p.expectQuery("a/shop-app", "CREATE TABLE citext ()", "")
	p.request("citext", "a/shop", "extensions=citext")
	if got := extensionsOf(p.primary().Data.Applications(), "shop"); len(got) != 1 || got[0] != "pg_buffercache" {
		t.Errorf("the entry has the extensions %q, want only the earlier one", got)
	}
	p.expectIdle()
}

func TestDeclare_FloodLeavesOthersAlone(t *testing.T) {
	p := newPair(t)
	p.must(p.configSet(p.primary(), "applications: {listen: ['"+listen+"'], "+
		"requests: {namespaces: [a, b, c], max_databases: 3, max_per_namespace: 2}}"))
	for i := range 1000 {
		p.api.Put(declaredtest.Request(fmt.Sprintf("a/db%d", i)))
		p.api.Put(declaredtest.Request(fmt.Sprintf("stranger/db%d", i)))
	}
	p.request(isReady, "b/shop")
	p.request("together can own 3", "c/wiki")

	events := p.api.Events()
	for ref, want := range map[string]string{
		"a/db1": isReady, "a/db2": "a namespace can own 2", "a/db20": "all newer ones", "stranger/db0": "may not ask",
	} {
		if !strings.Contains(events[ref], want) {
			t.Errorf("%s has the Event %q, want %q", ref, events[ref], want)
		}
	}
	if reads := p.expectIdle(); reads > 120 || len(events) > 50 {
		t.Errorf("2000 Secrets cause %d reads and %d Events", reads, len(events))
	}
}

func TestDeclare_HidesKubernetesRefusal(t *testing.T) {
	p := newPair(t)
	p.allow("a")
	p.api.Intercept = func(r *http.Request) *apierrors.StatusError {
		if r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, "/secrets") {
			return apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("weak password: open sesame"))
		}
		return nil
	}
	p.request("status 403", "a/shop", "password=open sesame")
	if all := p.logged() + p.api.Events()["a/shop"]; strings.Contains(all, "sesame") {
		t.Errorf("the password is in %s", all)
	}
}

func TestPermit_NeedsBothServersOnlyOnce(t *testing.T) {
	p := newPair(t)
	p.standby().down.Store(true)
	_, err := p.primary().Permit(p.ctx, &pb.PermitDatabasesRequest{Namespaces: []string{"a"}, Listen: listen})
	expectError(t, err, "may not support databases for namespaces")

	p.restart(p.standby())
	p.allow("a")
	p.failOver()
	p.restart(p.primary()) // it forgets the other server's version
	p.request(isReady, "a/shop")
}

func TestCreate_ChangesOwnerOnlyOnRequest(t *testing.T) {
	p := newPair(t)
	p.allow("a", "b")
	first, err := p.create(&pb.CreateDatabaseRequest{Name: "shop"})
	p.must(err)
	p.request("shimctl database create shop --namespace a", "a/shop")
	_, err = p.create(&pb.CreateDatabaseRequest{Name: "shop", Namespace: new("a")})
	p.must(err)
	p.expectEvent("a/shop", isReady)
	_, err = p.queryAs("shop", first, "shop", "CREATE TABLE t AS SELECT 7")
	p.must(err)

	_, err = p.create(&pb.CreateDatabaseRequest{Name: "shop"})
	expectError(t, err, "belongs to the namespace a")
	_, err = p.create(&pb.CreateDatabaseRequest{Name: "payroll", User: "shop"})
	expectError(t, err, "another owner")
	_, err = p.primary().Drop(p.ctx, &pb.DatabaseRequest{Name: "shop"})
	expectError(t, err, "may still ask")

	_, err = p.create(&pb.CreateDatabaseRequest{Name: "shop", Namespace: new("b")})
	p.must(err)
	p.request(isReady, "b/shop")
	p.expectEvent("a/shop", "taken")
	p.expectQuery("b/shop-app", "TABLE t", "7")
	if _, err := p.query("a/shop-app", "TABLE t"); err == nil {
		t.Error("the previous owner can still log in")
	}

	_, err = p.create(&pb.CreateDatabaseRequest{Name: "shop", Namespace: new("")})
	p.must(err)
	p.expectEvent("b/shop", "taken")
	_, err = p.create(&pb.CreateDatabaseRequest{Name: "payroll", User: "shop"})
	p.must(err)
	_, err = p.create(&pb.CreateDatabaseRequest{Name: "shop", Namespace: new("a")})
	expectError(t, err, "also has the database payroll")
}

func TestConfig_KeepsOwners(t *testing.T) {
	p := newPair(t)
	const base = "applications: {listen: ['" + listen + "'], requests: {namespaces: [a]}, "
	edit := func(c settings.Change) error {
		_, err := p.standby().Settings.Edit(p.ctx, settings.Edit{Change: c, File: p.file})
		return err
	}
	expect := func(when, want string) {
		t.Helper()
		var got []string
		for _, d := range p.primary().Data.Applications() {
			got = append(got, d.Namespace+"/"+d.Name)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: the entries are %q, want %s", when, got, want)
		}
		p.expectQuery("a/shop-app", "SELECT 1", "1")
	}
	p.allow("a")
	p.request(isReady, "a/shop")

	p.must(p.configSet(p.standby(), base+"databases: [{name: ledger, password_file: /pw}]}"))
	expect("after config set", "/ledger a/shop")
	for _, entry := range []string{"name: shop", "name: shop, namespace: b"} {
		expectError(t, p.configSet(p.standby(), base+"databases: [{"+entry+", password_file: /pw}]}"), "belongs to")
	}
	expectError(t, edit(settings.Change{Unset: []string{sectionName}}), "can't be removed")

	p.request(isReady, "a/wiki")
	p.request(isReady, "a/shop", "extensions=citext")
	p.must(edit(settings.Change{Undo: true}))
	expect("after config undo", "a/shop a/wiki")
	p.must(edit(settings.Change{Undo: true}))
	expect("after a second undo", "/ledger a/shop a/wiki")
	p.expectIdle()

	// The primary adds an entry while the standby's change is on its way.
	exchanges := 0
	p.step.Store(new(func() {
		exchanges++
		if exchanges == 2 {
			p.request(isReady, "a/blog")
		}
	}))
	expectError(t, p.configSet(p.standby(), base+"}"), "changed meanwhile")
	expect("after a concurrent change", "/ledger a/shop a/wiki a/blog")
}
