package undelete_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"kineshim/backup/catalog"
	"kineshim/backup/undelete"
	"kineshim/testkit/k3stest"
	"kineshim/volumes"
	"kineshim/volumes/refill"
	"kineshim/volumes/restore"
	"kineshim/workloads/kube"
)

var claims = []string{"data-db-0", "files"}

// world adds the real restore of volumes to a history, with a real datastore and real directories.
type world struct {
	*history
	etcdserverpb.KVClient
	files    refill.Files
	restorer restore.Restorer
	output   strings.Builder
	// downloading is called during each download.
	downloading func()
	// moment is chosen by the first run, as in the commands that it prints.
	moment catalog.Moment
	// secretObstacles are the results of Request.CheckSecret, by name.
	secretObstacles map[string]string
}

// newWorld returns one with an installed release, whose claims have backups.
func newWorld(t *testing.T, kv etcdserverpb.KVClient, seed uint64, encrypted bool) *world {
	k3stest.Store(t, kv, map[string][]byte{volumes.SettingKey: []byte("on")})
	w := &world{history: newHistory(t, seed), KVClient: kv, downloading: func() {}}
	client, err := kube.New(&rest.Config{Host: "http://kubernetes.invalid", Transport: w.kubernetes})
	must(t, err)

	host := volumes.Host{Server: "node1", StateDir: t.TempDir(), Allowed: []string{w.storage}}
	w.restorer = restore.Restorer{Host: host, Kube: client, KV: w, Poll: time.Millisecond, Out: w, Extract: w.extract}
	w.files = refill.Files{Host: host, Kube: client, KV: w,
		Open: func(context.Context) (restore.Restorer, error) { return w.restorer, nil },
		Run: func(ctx context.Context, r restore.Restorer, p *restore.Plan) error {
			return errors.Join(r.Run(ctx, p), p.Refused)
		}}

	w.encrypted = encrypted
	w.install()
	for _, content := range []string{"older", "last"} {
		w.backUp(content)
	}
	return w
}

// backUp adds a backup of each claim, whose ID is also its content.
func (w *world) backUp(content string) {
	w.now = w.now.Add(time.Hour)
	for _, name := range claims {
		w.restorer.Backups = append(w.restorer.Backups, volumes.Backup{
			ID: content + "-" + name, Namespace: "shop", Name: name, UID: string(w.get("persistentvolumeclaims", name).GetUID()),
			Server: "node2", Generation: 1, Sequence: int64(len(w.restorer.Backups)), Files: 1, Time: w.now,
		})
	}
}

func (w *world) extract(_ context.Context, b volumes.Backup, dir string) error {
	k3stest.WriteFiles(w.t, dir+".partial", map[string]string{"file": b.ID})
	w.downloading()
	w.effect()
	defer w.effect()
	return os.Rename(dir+".partial", dir)
}

func (w *world) Write(line []byte) (int, error) {
	defer w.effect()
	return w.output.Write(line)
}

func (w *world) Txn(ctx context.Context, r *etcdserverpb.TxnRequest, o ...grpc.CallOption) (
	*etcdserverpb.TxnResponse, error) {
	w.effect()
	defer w.effect()
	return w.KVClient.Txn(ctx, r, o...)
}

func (w *world) undelete(arg string, without ...string) (err error) {
	defer func() {
		if p := recover(); p == errKilled {
			err = errKilled
		} else if p != nil {
			panic(p)
		}
		if strings.Contains(w.output.String()+fmt.Sprint(err), password) {
			w.t.Errorf("a Secret's value was printed: %v\n%s", err, &w.output)
		}
	}()

	m := w.moment
	if m.Revision == 0 {
		found, err := w.find(arg)
		if len(found) != 1 {
			w.t.Fatalf("Find() = %v, %v; want one deletion", found, err)
		}
		m = found[0].Before
	}
	objects, err := w.objectsAt(arg, m)
	must(w.t, err)

	p, err := undelete.NewPlan(w.t.Context(), undelete.Request{
		API: refill.API{Kube: w.files.Kube}, Files: w.files, Objects: objects, Without: without,
		CheckSecret: func(_ context.Context, secret metav1.Object, _ bool) (string, error) {
			return w.secretObstacles[secret.GetName()], nil
		},
	})
	if err != nil {
		return err
	}
	p.Write(&w.output)

	before := w.revision
	announced := p.HasWork()
	err = p.Run(w.t.Context(), w)
	if !announced && w.revision != before {
		w.t.Errorf("it has changed something without asking:\n%s", &w.output)
	}
	return err
}

// pin remembers the present moment, and forgets the pods that have started so far.
func (w *world) pin() {
	w.moment, w.started = catalog.Moment{Revision: w.revision}, nil
}

func (w *world) want(what string, got, want any) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Fatalf("%s: got %v, want %v\n%s", what, got, want, &w.output)
	}
}

// wantStop returns the message, and the arguments that continue without the objects.
func (w *world) wantStop(err error, text string) (string, []string) {
	w.t.Helper()
	stop, ok := errors.AsType[*undelete.StoppedError](err)
	if !ok || !strings.Contains(err.Error(), text) {
		w.t.Fatalf("got %v; want a stop with %q\n%s", err, text, &w.output)
	}
	w.want("held workloads", len(w.all("CronJob"))+len(w.all("StatefulSet"))+len(w.all("Cache")), 0)
	return err.Error(), stop.Objects
}

func (w *world) wantStarted(want ...string) {
	w.t.Helper()
	w.want("what the pods have found", slices.Sorted(slices.Values(w.started)), want)
}

// followRestore runs the restore of a volume that a message advises.
func (w *world) followRestore(message string) {
	w.t.Helper()
	printed := regexp.MustCompile(`sudo shimctl volumes restore (\S+) --at='(.*?)'`).FindStringSubmatch(message)
	if printed == nil {
		w.t.Fatalf("no restore in: %s", message)
	}
	at, err := catalog.ParseTime(printed[2], time.Now())
	must(w.t, err)
	p, err := w.restorer.Plan(w.t.Context(), restore.Request{Operation: volumes.Restore, Claims: printed[1:2], At: at})
	must(w.t, err)
	must(w.t, w.files.Run(w.t.Context(), w.restorer, p))
}

// killAt kills the process at an effect, once. It returns whether that has happened.
func (w *world) killAt(n int) (killed func() bool) {
	w.effect = func() {
		if n--; n == -1 {
			panic(errKilled)
		}
	}
	return func() bool {
		w.effect = func() {}
		return n < 0
	}
}

func (w *world) wantAllBack() {
	w.t.Helper()
	w.wantStarted("data-db-0=last-data-db-0", "files=last-files")
	for _, name := range claims {
		w.want("the files of "+name, w.read(name), "last-"+name+"+written")
	}
	w.want("Jobs", len(w.all("Job")), 0)
	w.want("the CronJob's status", w.get("cronjobs", "report").Object["status"], nil)
	w.want("the release", w.lastRelease().GetLabels()["status"], "deployed")
	for _, name := range []string{"redis", "shop-db"} {
		w.want("the Secret "+name, text(w.get("secrets", name), "data", "password"), password)
	}
	for _, o := range []*object{w.get("deployments", "web"), w.get("services", "web"), w.get("clusterroles", "shop")} {
		w.want("the managers of "+key(o), o.GetManagedFields()[0].Manager, "helm")
	}

	journals, err := volumes.LoadJournals(w.t.Context(), w)
	must(w.t, err)
	w.want("unfinished restores", len(journals), 0)
	w.want("replaced files", w.replaced("/*"), 0)
}

// replaced counts what matches a pattern in the directories that restores have set aside.
func (w *world) replaced(pattern string) int {
	found, err := filepath.Glob(w.storage + "/*.replaced-*" + pattern)
	must(w.t, err)
	return len(found)
}

func TestRun_KilledAtEachStep(t *testing.T) {
	kv := k3stest.Datastore(t)
	for n, killed := 0, true; killed && !t.Failed(); n++ {
		t.Run(fmt.Sprint("step", n), func(t *testing.T) {
			w := newWorld(t, kv, uint64(n), false)
			w.started = nil
			if n%3 == 0 {
				w.uninstall()
			}
			w.deleteNamespace()

			wasKilled := w.killAt(n)
			err := w.undelete("shop")
			if killed = wasKilled(); !killed {
				must(t, err)
				w.want("replaced directories", w.replaced(""), 0)
			}

			// The repeat may be killed too.
			wasKilled = w.killAt(w.random.IntN(60))
			if err := w.undelete("shop"); !wasKilled() {
				must(t, err)
			}
			must(t, w.undelete("shop"))
			w.wantAllBack()

			before := w.revision
			must(t, w.undelete("shop"))
			w.want("the revision after a needless repeat", w.revision, before)
		})
	}
}

func TestRun_NeverRestoresOverLaterFiles(t *testing.T) {
	kv := k3stest.Datastore(t)
	eachSeed(t, 40, func(t *testing.T, seed uint64) {
		w := newWorld(t, kv, seed, false)
		w.pin()
		w.deleteNamespace()

		wasKilled := w.killAt(w.random.IntN(80))
		_ = w.undelete("shop") // it is checked by the repeat
		wasKilled()
		claim := w.get("persistentvolumeclaims", "files")
		if claim == nil || text(claim, "status", "phase") != "Bound" {
			return
		}
		k3stest.WriteFiles(t, filepath.Dir(w.file("files")), map[string]string{"file": "precious"})

		if err := w.undelete("shop"); err != nil {
			_, without := w.wantStop(err, "files have been written")
			must(t, w.undelete("shop", without...))
		}
		w.want("the later files", strings.TrimSuffix(w.read("files"), "+written"), "precious")
	})
}

func TestRun_Obstacles(t *testing.T) {
	kv := k3stest.Datastore(t)
	webOnly := func(w *world) {
		w.add("Deployment", "web", `"spec": {"template": {"spec": {%s}}}`, mounts("files"))
		w.reconcile()
	}
	recreate := func(w *world) {
		w.add("Namespace", "shop", "")
		w.add("ConfigMap", "prices", `"data": {"a": "new"}`)
		w.add("PersistentVolumeClaim", "files", "")
		webOnly(w)
	}

	for name, test := range map[string]func(*world){
		"a claim exists again, and is kept": func(w *world) {
			recreate(w)
			w.release(func() {})
			others := fmt.Sprint(w.get("configmaps", "prices"), w.get("deployments", "web"), w.lastRelease())
			_, without := w.wantStop(w.undelete("shop"), "files: it exists again")
			must(w.t, w.undelete("shop", without...))
			w.wantStarted("data-db-0=last-data-db-0", "files=")
			w.want("the others' objects", fmt.Sprint(w.get("configmaps", "prices"), w.get("deployments", "web"),
				w.lastRelease()), others)
			w.want("the earlier release's record", w.get("secrets", "release.v1"), nil)
		},
		"a claim exists again, and is restored": func(w *world) {
			recreate(w)
			message, _ := w.wantStop(w.undelete("shop"), "it exists again")
			w.followRestore(message)
			must(w.t, w.undelete("shop"))
			w.wantStarted("data-db-0=last-data-db-0", "files=", "files=last-files")
		},
		"a pod waits for the claim": func(w *world) {
			w.add("Namespace", "shop", "")
			webOnly(w)
			w.wantStop(w.undelete("shop"), "pod web-0 would start")
			w.remove(w.get("deployments", "web"))
			w.reconcile()
			must(w.t, w.undelete("shop"))
			w.wantAllBack()
		},
		"the application starts during the download": func(w *world) {
			w.downloading = func() { webOnly(w) }
			w.wantStop(w.undelete("shop"), "files have been written")
			w.want("its files", w.read("files"), "+written")
		},
		"a claim is deleted during another's download": func(w *world) {
			w.downloading = func() {
				if w.read("data-db-0") != "" {
					w.remove(w.get("persistentvolumeclaims", "data-db-0"))
				}
			}
			w.wantStop(w.undelete("shop"), "deleted meanwhile")
			w.downloading = func() {}
			must(w.t, w.undelete("shop"))
			w.wantAllBack()
		},
		"only another claim of that name has a backup": func(w *world) {
			for i, b := range w.restorer.Backups {
				if b.Name == "files" {
					w.restorer.Backups[i].UID = "another"
				}
			}
			_, without := w.wantStop(w.undelete("shop"), "files: it has no backup")
			must(w.t, w.undelete("shop", without...))
			w.wantStarted("data-db-0=last-data-db-0", "files=")
		},
		"a claim was empty at its only attempt at a backup": func(w *world) {
			isFiles := func(b volumes.Backup) bool { return b.Name == "files" }
			claim := w.restorer.Backups[slices.IndexFunc(w.restorer.Backups, isFiles)].Claim
			w.restorer.Backups = slices.DeleteFunc(w.restorer.Backups, isFiles)
			must(w.t, volumes.Publish(w.t.Context(), w, volumes.Entry{Claim: claim, UnusedAt: w.now}))

			_, without := w.wantStop(w.undelete("shop"), "may have got files since")
			must(w.t, w.undelete("shop", without...))
			w.wantStarted("data-db-0=last-data-db-0", "files=")
		},
		"the download fails": func(w *world) {
			w.restorer.Extract = func(context.Context, volumes.Backup, string) error { return errors.New("unreachable") }
			w.wantStop(w.undelete("shop"), "unreachable")
			w.files.Host.Server = "node2"
			w.wantStop(w.undelete("shop"), "its volume is on node1")
			w.files.Host.Server, w.restorer.Extract = "node1", w.extract
			must(w.t, w.undelete("shop"))
			w.wantAllBack()
		},
		"a Secret is refused": func(w *world) {
			w.refused = "shop-db"
			w.wantStop(w.undelete("shop"), "secrets/shop-db: Kubernetes has refused it")
			w.refused = ""
			must(w.t, w.undelete("shop"))
			w.wantAllBack()
		},
		"the namespace is terminating": func(w *world) {
			w.terminate(w.add("Namespace", "shop", ""))
			w.want("it says to wait", strings.Contains(fmt.Sprint(w.undelete("shop")), "wait --for=delete"), true)
		},
		"one workload, at an earlier time": func(w *world) {
			w.want("it needs its namespace", strings.Contains(fmt.Sprint(w.undelete("sts/shop/db")), "doesn't exist"), true)
			w.add("Namespace", "shop", "")
			w.files.At = w.restorer.Backups[0].Time
			must(w.t, w.undelete("sts/shop/db"))
			w.wantStarted("data-db-0=older-data-db-0")
		},
		"a Secret's database is gone": func(w *world) {
			w.secretObstacles = map[string]string{"shop-db": "its database has been dropped"}
			w.wantStop(w.undelete("shop"), "has been dropped")
			w.wantStarted()
			w.secretObstacles = nil
			must(w.t, w.undelete("shop"))
			w.wantAllBack()
		},
		"a Secret is back, but its database is empty": func(w *world) {
			w.add("Namespace", "shop", "")
			w.add("Secret", "shop-db", "")
			w.secretObstacles = map[string]string{"shop-db": "its database is empty"}
			_, without := w.wantStop(w.undelete("shop"), "is empty")
			w.wantStarted()
			must(w.t, w.undelete("shop", without...))
		},
		"--without has a typo": func(w *world) {
			w.want("it is refused", w.undelete("shop", "pvc/flies") != nil, true)
			w.want("the namespace", w.get("namespaces", "shop"), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, kv, 1, false)
			w.pin()
			w.deleteNamespace()
			test(w)
		})
	}
}

func TestRun_EncryptedSecrets(t *testing.T) {
	w := newWorld(t, k3stest.Datastore(t), 1, true)
	w.started = nil
	w.deleteNamespace()
	w.wantStop(w.undelete("shop"), "secrets/shop-db: it can't be read")

	w.add("Secret", "shop-db", "")
	_, without := w.wantStop(w.undelete("shop"), "encrypted")
	w.want("what is still missing", without, "[secrets/redis secrets/release.v1]")
	must(t, w.undelete("shop", without...))
	w.wantStarted("data-db-0=last-data-db-0", "files=last-files")
}

func TestRun_RetainedVolumeKeepsItsFiles(t *testing.T) {
	w := newWorld(t, k3stest.Datastore(t), 1, false)
	pv := w.get("persistentvolumes", text(w.get("persistentvolumeclaims", "files"), "spec", "volumeName"))
	w.set(pv, "Retain", "spec", "persistentVolumeReclaimPolicy")
	w.pin()
	w.deleteNamespace()

	message, _ := w.wantStop(w.undelete("shop"), "retained volume")
	_, patch, _ := strings.Cut(message, "patch pv "+pv.GetName()+" -p '{")
	merge(pv.Object, w.newObject("PersistentVolume", pv.GetName(), "%s", strings.TrimSuffix(patch, "}'")).Object)
	must(t, w.undelete("shop"))
	w.wantStarted("data-db-0=last-data-db-0", "files=+written")
}
