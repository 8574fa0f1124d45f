package enroll

import (
	"cmp"
	"context"
	"fmt"

	"kineshim/internal/cli/witnesspipe"
	"kineshim/internal/config"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/raftwitness/join"
)

// remoteWitnessName is the default member name of a remote witness, whose host name isn't known yet.
const remoteWitnessName = "witness"

// reserveWitness applies --witness, if it is set.
func (o Options) reserveWitness(f *join.Bootstrap, cfg config.Node) error {
	if o.Witness == "" {
		return nil
	}

	for _, v := range cfg.VIPs {
		if p, err := v.Prefix(); err == nil && p.Addr().String() == join.HostOf(o.Witness) {
			return fmt.Errorf("--witness: %s is a virtual address: the witness needs a machine of its own", p.Addr())
		}
	}
	return f.ReserveRemoteWitness(cmp.Or(cfg.WitnessName(), remoteWitnessName), o.Witness)
}

func (o Options) warnOfWitnessName(ctx context.Context) {
	if err := join.LocalNames().CheckResolvable(ctx, o.Witness); err != nil {
		o.Warn("--witness: " + err.Error())
	}
}

// pipeInstructions explains how to enroll the remote witness at the address.
func pipeInstructions(address string) string {
	return fmt.Sprintf("\nInstall raftwitness on the witness machine, and make %s reachable from this site.\n"+
		"Once both servers are running, on either of them:\n\n  %s\n\n"+
		"Automatic failover is not armed until then, and always needs this site's uplink: see %s.\n",
		address, witnesspipe.Command(address, false), witnesspipe.Manual)
}

// awaitedWitness returns the address of a remote witness, if only its enrollment is left to do.
func awaitedWitness(st *pb.StatusResponse) (address string, awaited bool) {
	witness := st.Member(st.WitnessName())
	notJoined := healthcode.Exclusion(witness.GetExclusion()) == healthcode.NotJoined
	streaming := st.Member(st.GetNode()).GetState().GetStreaming()
	return witness.GetRemoteAddress(), witness.GetRemote() && notJoined && streaming
}
