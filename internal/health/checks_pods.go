package health

import "time"

const (
	PodsWaiting           Code = "pods_waiting"
	PodsPending           Code = "pods_pending"
	PodsPinned            Code = "pods_pinned"
	AddressWithoutNode    Code = "address_without_node"
	ServerSwitchedOff     Code = "server_switched_off"
	NodeNotReady          Code = "node_not_ready"
	NodeUnschedulable     Code = "node_unschedulable"
	MaintenanceOn         Code = "maintenance_on"
	MaintenanceLifted     Code = "maintenance_lifted"
	VolumeDegraded        Code = "volume_degraded"
	VolumeSingleCopy      Code = "volume_single_copy"
	KubernetesUnreachable Code = "kubernetes_unreachable"
)

// podChecks are about Nodes, pods and their volumes.
var podChecks = []Check{
	{Code: AddressWithoutNode, Scope: Cluster, Impact: ApplicationsDown, Alarm: "workloads", Grace: failover,
		ImpliedBy: []Code{DatastoreUnavailable},
		Meaning:   "The virtual address is on a server whose Node isn't Ready.",
		Remedy:    "Fix k3s there, or run `sudo shimctl promote` with the other server's name."},
	{Code: PodsWaiting, Scope: Cluster, Impact: ApplicationsDown, Alarm: "workloads", Grace: failover,
		Meaning: "An application's pods are all on a server that is down or has no working k3s, and kineshim may not " +
			"move them yet: they need [proof that it is off](../set-up/workloads.md#exclusive-pods), or the hold-off " +
			"isn't over.",
		Remedy: "Bring the server back. Or switch it off, and run `sudo shimctl node off NAME`."},
	{Code: PodsPending, Scope: Cluster, Impact: ApplicationsDown, Alarm: "workloads", Grace: failover,
		Meaning: "A server is down, and an application's replacement pods don't become ready. Or a " +
			"[move](../operate/move.md#if-it-fails-or-is-interrupted) has left it down.",
		Remedy: "End any maintenance. `kubectl describe pod` shows other causes, such as a lack of memory or a " +
			"missing image."},
	{Code: PodsPinned, Scope: Cluster, Impact: ApplicationsDown, Alarm: "workloads", Grace: reboot,
		Meaning: "An application can only run on a server that is down, for example because of a local volume.",
		Remedy: "Bring the server back, which loses nothing. If it is lost, follow the `do:` lines: on the other " +
			"server, `sudo shimctl node off NAME`, and then `sudo shimctl volumes restore --server NAME`."},

	{Code: ServerSwitchedOff, Scope: EachServer, Impact: Attention, Alarm: "workloads", Explains: true,
		Meaning: "kineshim has [cut a silent server's power](../set-up/fencing.md), and it stays off.",
		Remedy:  "On the other server, run `sudo shimctl node on NAME`."},
	{Code: NodeNotReady, Scope: EachServer, Impact: Attention, Alarm: "workloads", Grace: 2 * time.Minute,
		ImpliedBy: []Code{MemberUnreachable, MemberExcluded},
		Meaning:   "A server's Node isn't Ready in Kubernetes, so it can run no pods.",
		Remedy:    "Check `systemctl status k3s` there."},
	{Code: NodeUnschedulable, Scope: EachServer, Impact: Attention, Alarm: "workloads", Grace: reboot,
		ImpliedBy: []Code{MemberUnreachable, MemberExcluded, NodeNotReady, MaintenanceOn},
		Meaning: "A server couldn't take the other one's pods: its Node is cordoned, tainted or missing, or it has " +
			"just booted.",
		Remedy: "Follow the `do:` line."},
	{Code: MaintenanceOn, Scope: EachServer, Impact: Attention, Alarm: "workloads", Grace: time.Hour,
		Meaning: "A server is in maintenance, and takes pods only if the other machine is lost.",
		Remedy:  "Run `sudo shimctl maintenance end` on that server."},
	{Code: MaintenanceLifted, Scope: EachServer, Impact: Attention, Alarm: "workloads",
		Meaning: "kineshim has ended a server's maintenance, because the other machine was lost.",
		Remedy:  "Leave it running until the other server is back. Then start the maintenance again."},
	{Code: VolumeDegraded, Scope: Cluster, Impact: Attention, Alarm: "workloads", Grace: time.Hour,
		Meaning: "An attached Longhorn volume has a good copy on only one node. That is normal after a reboot.",
		Remedy:  "Don't restart that server until [Longhorn](../set-up/workloads.md#longhorn) has rebuilt the other copy."},
	{Code: KubernetesUnreachable, Scope: EachServer, Impact: Attention, Alarm: "workloads", Grace: 2 * time.Minute,
		ImpliedBy: []Code{DatastoreUnavailable, WritesStalled},
		Meaning:   "A server can't use its Kubernetes API, so it could not move pods.",
		Remedy:    "Check `systemctl status k3s` there. If k3s's CA has changed, run `sudo shimctl workloads enable`."},
	{Code: VolumeSingleCopy, Scope: Occasional, Impact: Notice,
		Meaning: "A Longhorn volume has a good copy on only one node, and is detached, has a single replica, or waits " +
			"for a server that is down or cordoned.",
		Remedy: "See [Longhorn](../set-up/workloads.md#longhorn)."},
}
