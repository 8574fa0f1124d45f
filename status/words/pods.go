package words

import "kineshim/internal/health/healthcode"

var podsWords = table{
	entries: podsEntries,
	sentences: []sentence{
		on(noKubernetes), inReport(unreadyNode), on(maintenance), on(unschedulable), inReport(addressOnUnreadyNode),
		on(powerCut), on(singleCopies), on(startingPods),
		inReport(waitingPods), inReport(pendingPods), inReport(pinnedPods),
	},
}

var podsEntries = entries{
	healthcode.KubernetesUnreachable: {
		Meaning: "A server can't use its Kubernetes API, so it could not move pods.",
		Remedy:  "Check `systemctl status k3s` there. If k3s's CA has changed, run `sudo shimctl workloads enable`.",
	},
	healthcode.NodeNotReady: {
		Meaning: "A server's Node isn't Ready in Kubernetes, so it can run no pods.",
		Remedy:  "Check `systemctl status k3s` there.",
	},
	healthcode.AddressWithoutNode: {
		Meaning: "The virtual address is on a server whose Node isn't Ready.",
		Remedy:  "Fix k3s there, or run `sudo shimctl promote` with the other server's name.",
	},
	healthcode.PodsWaiting: {
		Meaning: "An application's pods are all on a server that is down or has no working k3s, and kineshim may not " +
			"move them yet: they need [proof that it is off](../set-up/workloads.md#exclusive-pods), or the hold-off " +
			"isn't over.",
		Remedy: "Bring the server back. Or switch it off, and run `sudo shimctl node off NAME`.",
	},
	healthcode.PodsPending: {
		Meaning: "A server is down, and an application's replacement pods don't become ready. Or a " +
			"[move](../operate/move.md#if-it-fails-or-is-interrupted) has left it down.",
		Remedy: "End any maintenance. `kubectl describe pod` shows other causes, such as a lack of memory or a " +
			"missing image.",
	},
	healthcode.PodsPinned: {
		Meaning: "An application can only run on a server that is down, for example because of a local volume.",
		Remedy: "Bring the server back, which loses nothing. If it is lost, follow each application's " +
			"[plan](emergency.md#applications-are-still-down), which `sudo shimctl workloads` shows.",
	},
	healthcode.ServerSwitchedOff: {
		Meaning: "kineshim has [cut a silent server's power](../set-up/fencing.md), and it stays off.",
		Remedy:  "On the other server, run `sudo shimctl node on NAME`.",
	},
	healthcode.NodeUnschedulable: {
		Meaning: "A server couldn't take the other one's pods: its Node is cordoned, tainted or missing, or it has " +
			"just booted.",
		Remedy: "Follow the `do:` line.",
	},
	healthcode.MaintenanceOn: {
		Meaning: "A server is in maintenance, and takes pods only if the other machine is lost.",
		Remedy:  "Run `sudo shimctl maintenance end` on that server.",
	},
	healthcode.MaintenanceLifted: {
		Meaning: "kineshim has ended a server's maintenance, because the other machine was lost.",
		Remedy:  "Leave it running until the other server is back. Then start the maintenance again.",
	},
	healthcode.VolumeDegraded: {
		Meaning: "An attached Longhorn volume has a good copy on only one node. That is normal after a reboot.",
		Remedy:  "Don't restart that server until [Longhorn](../set-up/workloads.md#longhorn) has rebuilt the other copy.",
	},
	healthcode.VolumeSingleCopy: {
		Meaning: "A Longhorn volume has a good copy on only one node, and is detached, has a single replica, or waits " +
			"for a server that is down or cordoned.",
		Remedy: "See [Longhorn](../set-up/workloads.md#longhorn).",
	},
}
