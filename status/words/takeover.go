package words

import (
	"cmp"
	"fmt"

	"kineshim/internal/cli/abridge"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

var takeoverWords = table{
	entries: takeoverEntries,
	sentences: []sentence{
		on(blockedPorts), on(silentWebPort), on(routesThroughMember), on(routesThroughTunnel), on(unreadyAPIServers),
		on(unheldPods), on(missingImages),
	},
}

var takeoverEntries = entries{
	healthcode.APIServerUnreachable: {
		Meaning: "A server's Kubernetes API doesn't answer where its load balancer looks for it.",
		Remedy: "Check `systemctl status k3s` there. If k3s has `bind-address` or `https-listen-port`, set " +
			"`apiserver.servers` to match.",
	},
	healthcode.K3sCertificateExpired: {
		Meaning: "One of k3s's own certificates has expired, so that server can't replace pods.",
		Remedy:  "[Renew it](../operate/security.md#certificates-that-you-renew).",
	},
	healthcode.PortBlocked: {
		Meaning: "A firewall blocks a port of the virtual address on one server, but not on the other.",
		Remedy:  "Open the [port](../start/requirements.md#ports) there, also for the other server, which tests it.",
	},
	healthcode.RouteThroughMember: {
		Meaning: "A member reaches another one through the third, whose failure would leave no majority.",
		Remedy:  "Give it a direct route. `ip route get ADDRESS` shows the current one.",
	},
	healthcode.PowerSwitchTrouble: {
		Meaning: "A server can't read the other one's power switch, or that reads off while its server runs.",
		Remedy:  "Check the switch and [its settings](../set-up/fencing.md). `sudo shimctl doctor` reads it again.",
	},
	healthcode.AddonsNotSpread: {
		Meaning: "CoreDNS or Traefik isn't ready on two nodes. That is normal for a few minutes after a reboot.",
		Remedy: "Follow the `do:` line. To accept one replica, give its Deployment the annotation " +
			"`kineshim/single-replica=true`.",
	},
	healthcode.PodsNotHeld: {
		Meaning: "Kubernetes has refused the change that [holds a pod](../set-up/workloads.md#held-pods). Five " +
			"minutes after its server fails, that pod may run twice, or start without its files.",
		Remedy: "Let your admission policy allow changes to a pod's `tolerationSeconds`.",
	},
	healthcode.SecretsKeyUnshared: {
		Meaning: "The key that encrypts Secrets is on only one disk, or a server lacks `secrets-encryption`.",
		Remedy:  "Follow the `do:` line. Until then, only one server can read Secrets.",
	},
	healthcode.K3sOptionsDiffer: {
		Meaning: "The servers' k3s differ in an option that must be the same on both.",
		Remedy:  "Correct the option that is named, and restart k3s.",
	},
	healthcode.K3sCannotStart: {
		Meaning: "k3s's files are invalid, or don't match the datastore or the machine, so its next start would fail.",
		Remedy:  "Follow the `do:` line before you restart that server.",
	},
	healthcode.UnitDisabled: {
		Meaning: "kineshim or Kubernetes is running, but wouldn't start after a power cut.",
		Remedy:  "Run `sudo systemctl enable` for the unit that is named.",
	},
	healthcode.RenewalDue: {
		Meaning: "A certificate that isn't renewed automatically expires soon. k3s's own last a year.",
		Remedy:  "[Renew it](../operate/security.md#certificates-that-you-renew).",
	},
	healthcode.K3sVersionsDiffer: {
		Meaning: "A server runs an older k3s than the other one.",
		Remedy:  "[Upgrade it](../set-up/k3s.md#upgrade-k3s).",
	},
	healthcode.RouteThroughTunnel: {
		Meaning: "A member reaches another one through a tunnel or a detour, whose other end kineshim can't see.",
		Remedy:  "Make sure that this end isn't the third member, for example as a Tailscale subnet router.",
	},
	healthcode.ImageMissing: {
		Meaning: "A server lacks the image of a pod that could move to it, and can't pull it.",
		Remedy:  "Fix the cause that is named. Until then, that pod needs its registry after a failover.",
	},
}

func blockedPorts(c health.Condition, p observed.BlockedPorts) health.Condition {
	for _, port := range p.Ports {
		purpose := cmp.Or(port.Key, "websites")
		c = c.Because(fmt.Sprintf("TCP port %d (%s) is blocked on %s, but not on %s",
			port.Number, purpose, c.Subject, p.Other)).
			Do(fmt.Sprintf("in the firewall of %s, open TCP port %d for its clients and for %s",
				c.Subject, port.Number, p.Other))
	}
	return c.Say("A firewall on %s blocks a port that clients need.", c.Subject)
}

func silentWebPort(c health.Condition, p observed.SilentWebPort) health.Condition {
	doubt := "and is being checked again"
	switch {
	case p.NodesErr != "":
		doubt = "but the Nodes can't be checked: " + p.NodesErr
	case p.UnreadyNode != "":
		doubt = "but the cause may be the Node " + p.UnreadyNode + ", which isn't ready"
	}
	return c.Say("TCP port %d doesn't answer on %s, %s.", p.Number, c.Subject, doubt)
}

func routesThroughMember(c health.Condition, p observed.RoutesThroughMember) health.Condition {
	for _, r := range p.Routes {
		c = c.Because(fmt.Sprintf("%s reaches %s through %s, so there is no majority if %[3]s fails",
			c.Subject, r.To, r.Through)).
			Do(fmt.Sprintf("give %s a direct route to %s. This shows the current one: ip route get %s",
				c.Subject, r.To, r.Address))
	}
	return c.Say("%s reaches one member only through the other.", c.Subject)
}

func routesThroughTunnel(c health.Condition, p observed.RoutesThroughTunnel) health.Condition {
	for _, r := range p.Routes {
		c = c.Because(fmt.Sprintf("%s reaches %s through %s", c.Subject, r.To, r.Through)).
			Do(fmt.Sprintf("make sure that %s on %s doesn't lead through the third member. If that is a Tailscale "+
				"subnet router, on %[2]s: sudo tailscale set --accept-routes=false", r.Through, c.Subject))
	}
	return c.Say("%s reaches a member through a tunnel.", c.Subject)
}

func unreadyAPIServers(c health.Condition, p observed.UnreadyAPIServers) health.Condition {
	for _, s := range p.Servers {
		c = c.Because(fmt.Sprintf("%s: the API server at %s is not ready: %s", c.Subject, s.Name, s.Err))
	}
	return c.Say("The load balancer on %s doesn't reach its own Kubernetes API.", c.Subject).
		Do(checkK3s(c.Subject)).
		OrElse("if k3s has bind-address or https-listen-port, list both servers' addresses in apiserver.servers: " +
			"sudo shimctl config edit")
}

func unheldPods(c health.Condition, p observed.UnheldPods) health.Condition {
	for _, pod := range p.Pods {
		c = c.Because(fmt.Sprintf("%s: can't change the tolerations of pod %s: %s", c.Subject, pod.Name, pod.Err))
	}
	return c.Say("Kubernetes may replace a pod that writes files without proof, as seen by %s.", c.Subject).
		Do("on " + c.Subject + ": if an admission policy refuses the patch, " +
			"let it allow changes to a pod's tolerationSeconds").
		OrElse("on " + c.Subject + ": or set the limits in the pod template: " +
			"see docs/set-up/workloads.md#held-pods")
}

func missingImages(c health.Condition, p observed.MissingImages) health.Condition {
	const maxListed = 5
	return c.Say("%s lacks %d of the images that it needs for a failover.", c.Subject, len(p.Lines)).
		Because(abridge.List(p.Lines, maxListed)...).
		Do("Fix the cause, and retry on " + c.Subject + ": sudo shimctl images pull").
		OrElse("If the registry needs credentials, put them in /etc/rancher/k3s/registries.yaml, and restart k3s. " +
			"imagePullSecrets aren't read.")
}
