package restore

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/testkit/k3stest"
	"kineshim/volumes"
)

func (w *world) reviveNode1() {
	w.proof = false
	w.nodes["node1"].Status.Conditions = []core.NodeCondition{
		{Type: core.NodeReady, Status: core.ConditionTrue, LastHeartbeatTime: metav1.Now()},
	}
}

// hasDeletedAPV reports whether an operation has passed the point from which it must finish.
func (w *world) hasDeletedAPV() bool {
	pv := w.pvs[claims[0]]
	return pv == nil || pv.DeletionTimestamp != nil || pv.Annotations[replacesAnnotation] != ""
}

func (w *world) requireUntouched() {
	w.t.Helper()
	w.want("the pod", []any{w.pod.Spec.NodeName, w.pod.DeletionTimestamp == nil, w.started}, "[node1 true []]")
	for _, name := range claims {
		w.want("the policy", w.pvs[name].Spec.PersistentVolumeReclaimPolicy, "Delete")
	}

	journals, err := volumes.LoadJournals(w.t.Context(), w)
	must(w.t, err)
	w.want("journals", len(journals), 0)
}

func TestRestore_SourceReturnsAtEachStep(t *testing.T) {
	kv := k3stest.Datastore(t)
	for _, kill := range []bool{false, true} {
		for step, again := 1, true; again; step++ {
			again = false
			t.Run(fmt.Sprint("kill=", kill, "/", step), func(t *testing.T) {
				w := newWorld(t, kv, "node1")
				w.silenceNode1()
				w.proof = true

				effects, tooLate := 0, false
				w.afterEffect = func() {
					if effects++; effects != step {
						return
					}
					tooLate, again = w.hasDeletedAPV(), w.pod.Spec.NodeName == "node1"
					w.reviveNode1()

					// Without a journal, the repeat is a new restore, whose plan says that node1 is up.
					journals, err := volumes.LoadJournals(t.Context(), w)
					if must(t, err); kill && len(journals) > 0 {
						panic(errKilled)
					}
				}

				err := w.restore(restoreOf("node1"))
				if err == errKilled {
					err = w.restore(restoreOf("node1"))
				}

				if tooLate {
					must(t, err)
					w.requireFinished()
					return
				}
				w.want("it names the move", strings.Contains(fmt.Sprint(err), "volumes move shop/data shop/media"), true)
				w.requireUntouched()
			})
		}
	}
}

func TestRestore_EndsAtAnySignOfLife(t *testing.T) {
	kv := k3stest.Datastore(t)
	for name, sign := range map[string]func(*world){
		"only the machine answers": func(w *world) { w.proof = false },
		"it has run, and is off again": func(w *world) {
			w.reviveNode1()
			w.nodes["node1"].Status.Conditions[0].Status, w.proof = core.ConditionUnknown, true
		},
	} {
		w := newWorld(t, kv, "node1")
		w.silenceNode1()
		w.proof = true
		w.afterEffect = func() { sign(w) }

		w.want(name, errors.Is(w.restore(both), ErrSourceAlive), true)
		w.requireUntouched()
	}
}
