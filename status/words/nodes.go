package words

import (
	"fmt"
	"strings"

	"kineshim/internal/cli/abridge"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// maxNamed limits the workloads or volumes that a sentence names.
const maxNamed = 6

func someOf(names []string) string { return strings.Join(abridge.List(names, maxNamed), ", ") }

func checkK3s(server string) string {
	return "check k3s on " + server + ": systemctl status k3s. If it is stopped: sudo systemctl start k3s"
}

func awaitK3s(server string) string {
	return "wait until k3s on " + server + " has started: systemctl status k3s"
}

func endMaintenance(server string) string { return "on " + server + ": sudo shimctl maintenance end" }

// repairK3s advises waiting while k3s is starting. The parts limit how long they report that.
func repairK3s(c health.Condition, server string, starting bool) health.Condition {
	if starting {
		return c.Wait(awaitK3s(server), "", "")
	}
	return c.Do(checkK3s(server))
}

// reportsK3sStart is true if a server says that its k3s is starting. Only that server can ask systemd, but
// without a k3s of its own, it leaves the conditions about its Node and its pods to the other one.
func reportsK3sStart(r health.Report, server string) bool {
	access := r.Get(healthcode.KubernetesUnreachable, server)
	return access.Fails() && access.Waiting
}

func noKubernetes(c health.Condition, p observed.NoKubernetes) health.Condition {
	server := c.Subject
	c = c.Because(server + " can't move pods: " + p.Error)

	switch {
	case p.Refused && !p.Starting:
		return c.Say("%s has no access to Kubernetes, so it can't move pods.", server).
			Do("on " + server + ": sudo shimctl workloads enable").OrElse(checkK3s(server))
	case p.Starting:
		c = c.Say("k3s hasn't started yet on %s.", server)
	case p.Down:
		c = c.Say("k3s is down on %s.", server)
	default:
		c = c.Say("Requests to k3s fail on %s.", server)
	}
	return repairK3s(c, server, p.Starting)
}

func unreadyNode(c health.Condition, p observed.UnreadyNode, r health.Report) health.Condition {
	starting := p.Starting || reportsK3sStart(r, c.Subject)
	return repairK3s(c.Say("The Node of %s is not Ready.", c.Subject), c.Subject, starting)
}

func maintenance(c health.Condition, p observed.Maintenance) health.Condition {
	if p.Lifted {
		return c.Say("The maintenance of %s was ended, because the other server is lost.", c.Subject).
			Do("don't switch " + c.Subject + " off: it runs the applications. Bring the other server back first")
	}
	return c.Say("%s is in maintenance, and takes no pods.", c.Subject).Do(endMaintenance(c.Subject))
}

var unschedulableBecause = map[observed.UnschedulableReason]string{
	observed.NodeMissing:             "it has no Node",
	observed.NodeCordoned:            "its Node is cordoned",
	observed.NodeNotRegistered:       "its k3s is still starting",
	observed.NodeFromEarlierBoot:     "its kubelet hasn't reported since the boot",
	observed.NodeCordonedForShutdown: "it is cordoned for a shutdown",
	observed.NodeMarkedLost:          "it is still marked as lost",
}

func unschedulable(c health.Condition, p observed.Unschedulable) health.Condition {
	server, why := c.Subject, unschedulableBecause[p.Reason]
	c = c.Say("%s can't take pods: %s.", server, why)

	switch p.Reason {
	case observed.NodeUnavailable:
		return c.Say("Its Node is not Ready, or in maintenance.")
	case observed.NodeNotRegistered:
		return repairK3s(c, server, true)
	case observed.NodeMissing:
		return c.Wait(awaitK3s(server), "read why the kubelet of "+server+" doesn't register: journalctl -u k3s. "+
			"Only if k3s has the option disable-agent, remove that and restart k3s", why)
	case observed.NodeCordoned:
		return c.Do("sudo k3s kubectl uncordon " + p.Node)
	case observed.NodeTainted:
		c = c.Say("%s can't take pods: its taints keep away %s.", server, someOf(p.Repelled))
		for _, taint := range p.Taints {
			c = c.Do(removeTaint(p.Node, taint))
		}
		return c
	}
	return c.Wait(awaitK3s(server), checkK3s(server), why)
}

func removeTaint(node, taint string) string {
	isManagedByKubernetes := strings.HasPrefix(taint, "node.kubernetes.io/") ||
		strings.HasPrefix(taint, "node.cloudprovider.kubernetes.io/")
	if isManagedByKubernetes {
		return fmt.Sprintf("fix the cause of the taint %s: sudo k3s kubectl describe node %s", taint, node)
	}
	return fmt.Sprintf("add a toleration, or run: sudo k3s kubectl taint node %s %s-", node, taint)
}

func addressOnUnreadyNode(c health.Condition, p observed.AddressOnUnreadyNode, r health.Report) health.Condition {
	p.Starting = p.Starting || reportsK3sStart(r, p.Server)
	c = applicationsAreDown.say(c, ": the virtual address is on %s, whose Node is not Ready.", p.Server).
		Because("requests to the virtual address need k3s on " + p.Server)
	if p.Alternative == "" {
		return repairK3s(c, p.Server, p.Starting)
	}

	c = c.Do(fmt.Sprintf("fix any trouble with the disk or address of %s, and run: sudo shimctl promote %[1]s",
		p.Alternative))
	if p.Starting {
		return c.Do(awaitK3s(p.Server))
	}
	return c.Do(checkK3s(p.Server))
}

func powerCut(c health.Condition, p observed.PowerCut) health.Condition {
	server := c.Subject
	if p.SwitchedOn {
		return c.Say("%s was switched on again, and isn't back yet.", server).Wait("wait until "+server+" has booted",
			"check the network cable of "+server+", and that its BIOS starts it when the power returns", "booting")
	}
	return c.Say("kineshim has switched %s off, and it stays off until you switch it on.", server).
		Do(fmt.Sprintf("on %s: sudo shimctl node on %s", p.By, server))
}

func singleCopies(c health.Condition, p observed.SingleCopies) health.Condition {
	for _, one := range p.Copies {
		c = c.Because(fmt.Sprintf("%s has the only good copy of volume %s", one.Node, someOf(one.Volumes)))
	}

	if c.Code == healthcode.VolumeSingleCopy {
		return c.Say("A Longhorn volume has only one good copy, and is not being rebuilt.")
	}
	return c.Say("A Longhorn volume has only one good copy.").
		Do("don't restart that server until Longhorn has rebuilt the other copy. Longhorn's page shows the progress")
}
