package workloads

import (
	"context"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	pb "kineshim/proto"
	"kineshim/workloads/rules"
)

// A pod with an opted-in claim that also writes to NFS needs proof for its recovery. Only the kind
// exclusive, which the forecast advises, lets the power switch supply that.
func TestManager_CutsNoPowerForARecovery(t *testing.T) {
	for _, isExclusive := range []bool{false, true} {
		simulate(t, func(w *world) {
			w.uninstall(db)
			w.backUpPrinter()
			w.claims[0].SetAnnotations(map[string]string{"kineshim/recover": "15m"})

			p := w.pods[len(w.pods)-1]
			p.Spec.Containers = []core.Container{{VolumeMounts: []core.VolumeMount{{Name: "nas"}}}}
			p.Spec.Volumes = append(p.Spec.Volumes, core.Volume{Name: "nas",
				NFS: &core.NFSVolumeSource{Server: "nas"}})
			if isExclusive {
				p.Annotations = map[string]string{rules.KindAnnotation: string(rules.Exclusive)}
				p.app = ledger
			}
			w.require("the pod is on node2", p.Spec.NodeName == "node2" && len(p.Spec.Volumes) == 2)

			w.node2.unplugged = true
			var v *pb.LossVerdict
			for range 6 { // as the scheduled runs ask, until after a recovery is due
				w.run(time.Minute)
				err := w.node1.call(func(ctx context.Context, s Server) (err error) {
					v, err = s.Loss(ctx, nil)
					return err
				})
				w.require("node2 is lost", err == nil && v.GetLost())
			}

			w.require("only an exclusive pod causes a cut", (w.node2.offCommands > 0) == isExclusive)
			w.require("only a cut gives proof", v.GetOff() == isExclusive)
		})
	}
}
