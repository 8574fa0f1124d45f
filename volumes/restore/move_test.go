package restore

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/testkit/k3stest"
	"kineshim/testkit/testenv"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/volumes/transfer"
)

func TestMove_FinishesOrGoesBackAfterDeathAtEachStep(t *testing.T) {
	kv := k3stest.Datastore(t)
	for i, repeatOn := range servers {
		for step, again := 1, true; again; step++ {
			again = false
			t.Run(fmt.Sprint(repeatOn, "/", step), func(t *testing.T) {
				p := newPair(t, kv)
				killed := p.killAt(step)
				err := p.runOn("node2", moveAll)
				if again = killed(); !again {
					must(t, err)
				}

				p.runTimers()
				must(t, p.runOn(repeatOn, Request{Operation: volumes.Move, Server: servers[1-i]}))
				p.requireOn(repeatOn)
			})
		}
	}
}

func TestMove_LosesNoWriteInRandomHistories(t *testing.T) {
	kv := k3stest.Datastore(t)
	seeds := uint64(5)
	if testenv.IsLong() {
		seeds = 150
	}

	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			p := newPair(t, kv)
			if random.IntN(2) == 0 {
				p.forgetBackups("media", volumes.Outcome{})
				must(t, p.on("node1", func(h volumes.Host) error { return h.Forget(string(p.pvcs["media"].UID)) }))
			}

			for range 6 {
				p.moveWithFaults(random)
			}

			p.afterEffect = func() {}
			last := servers[random.IntN(2)]
			must(t, p.runOn(last, moveAll))
			p.requireOn(last)
		})
	}
}

// moveWithFaults may kill the move or the sources' jobs, and fail uploads.
func (p *pair) moveWithFaults(random *rand.Rand) {
	p.Incremental = random.IntN(2) == 0
	p.afterEffect = func() {
		switch random.IntN(40) {
		case 0:
			panic(errKilled)
		case 1, 2:
			p.stopSources()
			p.startSources()
		case 3, 4:
			p.runTimers()
		}
	}

	uploads := random.IntN(16)
	p.failUploads(func(transfer.Upload) bool {
		uploads--
		return uploads < 0
	})
	defer p.failUploads(func(transfer.Upload) bool { return false })

	err := p.runOn(servers[random.IntN(2)], moveAll)
	if err != nil && err != errKilled && !strings.Contains(err.Error(), "injected") {
		p.t.Fatalf("got %v, want only injected failures\n%s", err, &p.output)
	}
}

func (p *pair) failUploads(fails func(transfer.Upload) bool) {
	p.change(func() {
		p.beforeUpload = func(u transfer.Upload) error {
			if fails(u) {
				return errors.New("injected")
			}
			return nil
		}
	})
}

// afterLine calls f once, at the first effect after a text has been printed n times.
func (p *pair) afterLine(text string, n int, f func()) {
	p.afterEffect = func() {
		if strings.Count(p.output.String(), text) >= n {
			p.afterEffect = func() {}
			f()
		}
	}
}

// The operator goes back on node1, although the move on node2 is only stalled.
func TestMove_StalledAtEachStepYieldsToTheWayBack(t *testing.T) {
	kv := k3stest.Datastore(t)
	for step, again := 0, true; again; step++ {
		again = false
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			p := newPair(t, kv)
			left := step
			goBack := func() {
				catalog, err := volumes.LoadCatalog(t.Context(), p)
				must(t, err)

				// Once node2 has adopted a claim, the way back waits for node2's lock.
				if left--; left < 0 && catalog[p.Backups[0].UID].Source.Server == "node1" {
					p.afterEffect = func() {}
					must(t, p.runOn("node1", moveAll))
					again = true
				}
			}
			p.afterLine("the last changes", 1, func() { p.afterEffect = goBack })

			err := p.runOn("node2", moveAll)
			p.want(fmt.Sprintf("the stalled move has failed (%v)", err), err != nil, again)
			p.want("the way back was tried", again || step > 0, true)
			if again {
				p.requireOn("node1")
			}
		})
	}
}

func TestMove_RefusesBeforeStoppingAnything(t *testing.T) {
	kv := k3stest.Datastore(t)
	for why, prepare := range map[string]func(*pair){
		"is excluded":      func(p *pair) { p.exclude("media") },
		"isn't Ready":      func(p *pair) { p.silenceNode1() },
		"maintenance ends": func(p *pair) { p.nodes["node2"].Spec.Unschedulable = true },
		"taints":           func(p *pair) { p.nodes["node2"].Spec.Taints = []core.Taint{{Effect: "NoSchedule"}} },
		"node selector":    func(p *pair) { p.pod.Spec.NodeSelector = map[string]string{"gpu": "yes"} },
		"remove nodeName":  func(p *pair) { p.template.Spec.NodeName = "node1" },
		"delete pod web-0": func(p *pair) { p.pod.OwnerReferences = nil },
		"it is missing":    func(p *pair) { p.addHostPath(p.dir+"/ttyUSB0", core.HostPathUnset) },
		"isn't CharDevice": func(p *pair) { p.addHostPath(p.dir, core.HostPathCharDev) },
		"1 of the device example.com/gpu": func(p *pair) {
			limits := core.ResourceList{"example.com/gpu": resource.MustParse("1")}
			p.pod.Spec.Containers = []core.Container{{Resources: core.ResourceRequirements{Limits: limits}}}
		},
		"on node1: shop/data: no destination": func(p *pair) {
			p.beforeUpload = func(transfer.Upload) error { return errors.New("no destination") }
		},
		"no download": func(p *pair) {
			p.Extract = func(context.Context, volumes.Backup, string) error { return errors.New("no download") }
		},
		"isn't the directory": func(p *pair) {
			dir := p.pathOn("node1", "media")
			must(p.t, os.Rename(dir, dir+".old"))
			must(p.t, os.CopyFS(dir, os.DirFS(dir+".old")))
		},
	} {
		t.Run(why, func(t *testing.T) {
			p := newPair(t, kv)
			p.change(func() { prepare(p) })

			if err := p.runOn("node2", moveAll); err == nil || !strings.Contains(err.Error(), why) {
				t.Fatalf("got %v, want %q", err, why)
			}
			p.stopSources()
			p.want("pod and PVs", []any{p.pod.UID, p.pod.DeletionTimestamp == nil, len(p.pvs)}, []any{p.firstPod, true, 2})
		})
	}
}

func (p *pair) addHostPath(path string, kind core.HostPathType) {
	p.pod.Spec.Volumes = append(p.pod.Spec.Volumes, core.Volume{
		HostPath: &core.HostPathVolumeSource{Path: path, Type: &kind}})
}

// movedCopies returns Moved for each of node1's leftovers.
func (p *pair) movedCopies() (moved []bool) {
	p.runTimers()
	known, err := volumes.LoadCatalog(p.t.Context(), p)
	must(p.t, err)

	p.t.Chdir(filepath.Join(p.dir, "node1")) // Leftovers uses other threads
	must(p.t, p.on("node1", func(h volumes.Host) error {
		all, err := guard.Leftovers(p.t.Context(), h, nil, known)
		for _, l := range all {
			moved = append(moved, l.Moved)
		}
		return err
	}))
	return moved
}

func TestMove_Scenarios(t *testing.T) {
	kv := k3stest.Datastore(t)
	run := func(name string, test func(*pair)) {
		t.Run(name, func(t *testing.T) { test(newPair(t, kv)) })
	}
	// killAfterFetch kills a move when the journal of a claim has its final snapshot.
	killAfterFetch := func(p *pair, name string) {
		p.afterEffect = func() {
			journals, err := volumes.LoadJournals(p.t.Context(), p)
			must(p.t, err)
			if journals[string(p.pvcs[name].UID)].Backup != "" {
				panic(errKilled)
			}
		}
		p.want("the result", p.runOn("node2", moveAll), errKilled)
		p.afterEffect = func() {}
	}

	run("a process outlives its pod", func(p *pair) {
		p.change(func() { p.lingering = 3 })
		must(p.t, p.runOn("node2", moveAll))
		p.want("writes that the source hasn't waited for", p.lingering, 0)
		p.requireOn("node2")

		aside, err := filepath.Glob(p.pathOn("node1", "*.replaced-*/file"))
		must(p.t, err)
		p.want("directories that node1 has set aside", len(aside), 2)
	})

	run("a cordon's taint outlasts it", func(p *pair) {
		p.change(func() {
			p.nodes["node2"].Spec.Taints = []core.Taint{{Key: core.TaintNodeUnschedulable, Effect: "NoSchedule"}}
		})
		must(p.t, p.runOn("node2", moveAll))
	})

	run("an older restic extracts once", func(p *pair) {
		p.Incremental = false
		must(p.t, p.runOn("node2", moveAll))
		p.want("extractions", strings.Count(p.output.String(), "Extracting"), len(claims))
	})

	run("the printed way back needs no destination", func(p *pair) {
		p.failUploads(func(u transfer.Upload) bool { return u.Final })
		must(p.t, p.runOn("node1", p.advised(p.runOn("node2", moveAll))))
		p.requireOn("node1")
		p.want("backups", len(p.backedUp), 0)
	})

	run("a pod that doesn't start fails a resumed move, and goes back", func(p *pair) {
		p.change(func() { p.crashesOn = "node2" })
		killAfterFetch(p, "media")
		must(p.t, p.runOn("node1", p.advised(p.runOn("node2", moveAll))))
		p.requireOn("node1")
		p.want("claimed success", strings.Contains(p.output.String(), "to node2."), false)
		p.want("copies from a move", p.movedCopies(), "[true true]")
	})

	run("a device that both servers have", func(p *pair) {
		p.change(func() { p.addHostPath(os.DevNull, core.HostPathCharDev) })
		must(p.t, p.runOn("node2", moveAll))
		p.want("backups", p.backedUp, "[[shop/data shop/media]]")
	})

	run("a slow move renews its journal", func(p *pair) {
		p.HeartbeatEvery = 100 * time.Millisecond
		p.Incremental = false
		p.Extract = func(ctx context.Context, b volumes.Backup, dir string) error {
			testenv.Until(p.t, "there is a heartbeat", func() bool {
				journals, err := volumes.LoadJournals(ctx, p)
				return err == nil && journals[b.UID].Heartbeat.After(journals[b.UID].Began)
			})
			return p.extractSnapshot(ctx, b, dir)
		}
		must(p.t, p.runOn("node2", moveAll))
		p.requireOn("node2")
	})

	// loseTarget leaves backups of the given age.
	loseTarget := func(p *pair, age time.Duration) {
		must(p.t, p.runOn("node2", moveAll))
		for i := range p.Backups {
			p.Backups[i].Time = time.Now().Add(-age)
		}
		p.want("copies from a move", p.movedCopies(), "[true true]")

		p.stopSources()
		p.nodes["node2"].Status.Conditions = nil
		p.proof = true
		p.Extract = p.extractBackup
		p.runPod = func() {}
	}
	for age, newer := range map[time.Duration]bool{0: false, time.Hour: true} {
		run(fmt.Sprint("the target is lost with a backup of age ", age), func(p *pair) {
			loseTarget(p, age)
			must(p.t, p.runOn("node1", restoreOf("node2")))
			p.want("a newer copy is named", strings.Contains(p.output.String(), "NEWER COPY"), newer)
			p.want("copies without lost writes", p.movedCopies(), []bool{!newer, !newer})
		})
	}

	run("the newer copy is used as advised", func(p *pair) {
		loseTarget(p, time.Hour)
		p.Extract = func(context.Context, volumes.Backup, string) error { return errKilled }
		p.want("the restore is stopped", errors.Is(p.runOn("node1", restoreOf("node2")), errKilled), true)

		want := p.read("data.replaced-*")
		advice := regexp.MustCompile(`instead: (.*) && (.*)`)
		for _, found := range advice.FindAllStringSubmatch(p.output.String(), -1) {
			must(p.t, exec.Command("sh", "-c", strings.ReplaceAll(found[1], "sudo ", "")).Run())
			must(p.t, p.runOn("node1", p.advised(errors.New(found[2]))))
		}
		p.requireOn("node1")
		p.want("files", p.read("data"), want)
	})

	run("the source is lost after the last transfer", func(p *pair) {
		killAfterFetch(p, "media")
		p.stopSources()
		p.silenceNode1()
		p.proof = true
		must(p.t, p.runOn("node2", p.advised(p.runOn("node2", restoreOf("node1")))))
		p.requireOn("node2")
	})

	run("the source is lost during the last transfer", func(p *pair) {
		killAfterFetch(p, "data")
		p.stopSources()
		p.silenceNode1()
		p.proof = true
		p.Extract = p.extractBackup
		p.runPod = func() {} // a restore does lose writes

		must(p.t, p.runOn("node2", p.advised(p.runOn("node2", moveAll))))
		must(p.t, p.on("node2", func(volumes.Host) error {
			p.want("files", []any{p.read("data"), p.read("data.replaced-*")}, []any{"backup", p.writes})
			return nil
		}))
	})

	run("the source returns during the restore of a dead move", func(p *pair) {
		killAfterFetch(p, "data")
		p.change(func() {
			p.silenceNode1()
			p.proof = true
		})
		p.Extract = func(ctx context.Context, b volumes.Backup, dir string) error {
			p.change(p.reviveNode1)
			return p.extractBackup(ctx, b, dir)
		}
		refusal := p.runOn("node2", restoreOf("node1"))
		p.want("the restore has ended", errors.Is(refusal, ErrSourceAlive), true)

		p.Extract = p.extractSnapshot
		must(p.t, p.runOn("node2", p.advised(refusal)))
		p.requireOn("node2")
	})

	run("a restored datastore has the journal from before the way back", func(p *pair) {
		killAfterFetch(p, "media")
		keys, pod := k3stest.Keys(p.t, kv), p.pod
		must(p.t, p.runOn("node1", moveAll))
		p.requireOn("node1")

		kept, err := guard.Keep(p.t.Context(), kv)
		must(p.t, err)
		k3stest.Store(p.t, kv, keys)
		must(p.t, kept.PutBack(p.t.Context(), kv, p))
		p.change(func() {
			clear(p.pvs)
			p.pod = pod
		})

		must(p.t, p.runOn("node2", moveAll))
		p.requireOn("node2")
	})

	run("recreated PVs make the last transfer outdated", func(p *pair) {
		fromGit := []*core.PersistentVolume{p.pvs["data"].DeepCopy(), p.pvs["media"].DeepCopy()}
		killAfterFetch(p, "media")
		p.change(func() {
			for _, pv := range fromGit {
				pv.UID += "-from-git"
				p.pvs[pv.Name] = pv
			}
		})

		must(p.t, p.runOn("node2", moveAll))
		p.want("starts", len(p.started), 2)
		p.requireOn("node2")
	})

	run("an emptied directory still supersedes no backup", func(p *pair) {
		p.forgetBackups("media", volumes.Outcome{}) // an earlier claim of that name may have some
		must(p.t, p.runOn("node2", moveAll))
		catalog, err := volumes.LoadCatalog(p.t.Context(), p)
		must(p.t, err)

		for _, e := range catalog {
			_, err = e.Admit(volumes.Backup{Claim: e.Claim, Source: e.Source})
			p.want(e.Name+" is refused as unused", errors.Is(err, volumes.ErrUnused), true)
		}
	})
}

func TestObstacle_AntiAffinityOfReplicas(t *testing.T) {
	labels := map[string]string{"app": "db"}
	pod := core.Pod{UID: "0", Labels: labels}
	pod.Spec.Affinity = &core.Affinity{PodAntiAffinity: &core.PodAntiAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []core.PodAffinityTerm{
			{TopologyKey: core.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: labels}},
		},
	}}
	node := core.Node{Name: "node2", Labels: map[string]string{core.LabelHostname: "node2"}}
	node.Status.Conditions = []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}

	for app, want := range map[string]bool{"db": true, "web": false} {
		other := core.Pod{UID: "1", Labels: map[string]string{"app": app}}
		other.Spec.NodeName = node.Name

		if got := (cluster{node: node, pods: []core.Pod{other}}).obstacle(pod, ""); (got != "") != want {
			t.Errorf("obstacle() beside %s = %q; want one: %t", app, got, want)
		}
	}
}
