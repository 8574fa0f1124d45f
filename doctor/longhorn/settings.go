package longhorn

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"kineshim/workloads/kube"
)

// replicaCount judges a number of replicas, given the number of Longhorn's nodes.
type replicaCount struct{ nodes int }

// wantedReplicas is one for each server.
const wantedReplicas = 2

// fits accepts more replicas than wanted if agents can hold them.
func (r replicaCount) fits(n int) bool {
	return n >= wantedReplicas && n <= max(wantedReplicas, r.nodes)
}

func (r replicaCount) fitsText(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && r.fits(n)
}

// setting is one of Longhorn's global settings. Since Longhorn 1.10, some have a JSON object as their
// value, with one value for each data engine.
type setting struct {
	Metadata metadata
	Value    string
}

// perEngine returns nil for a plain value.
func (s setting) perEngine() (values map[string]any) {
	if json.Unmarshal([]byte(s.Value), &values) != nil {
		return nil
	}
	return values
}

// forV1 returns the value that applies to the v1 engine.
func (s setting) forV1() string {
	value, found := s.perEngine()["v1"]
	if !found {
		return s.Value
	}
	text, _ := json.Marshal(value) // it was decoded from JSON
	return strings.Trim(string(text), `"`)
}

// withV1 returns the setting's value after a change for the v1 engine, in the format that it has now.
func (s setting) withV1(value string) string {
	values := s.perEngine()
	if values == nil {
		return value
	}
	values["v1"] = value
	text, _ := json.Marshal(values) // they were decoded from JSON
	return string(text)
}

// settingRule is the value that a setting should have.
type settingRule struct {
	name, want string
	// chartKey is its key in the chart's defaultSettings.
	chartKey string
	// otherwise is the consequence of another value.
	otherwise string
}

const defaultReplicaCount = "default-replica-count"

var settingRules = []settingRule{
	{defaultReplicaCount, strconv.Itoa(wantedReplicas), "defaultReplicaCount",
		"new volumes may have a single replica, or more than there are nodes"},
	{"replica-soft-anti-affinity", "false", "replicaSoftAntiAffinity",
		"all replicas of a volume may be on one node"},
	{"node-down-pod-deletion-policy", "do-nothing", "nodeDownPodDeletionPolicy",
		"volumes are detached from a server that may still be writing to them"},
	{"offline-replica-rebuilding", "true", "offlineReplicaRebuilding",
		"a detached volume that has lost a replica keeps a single copy"},
	{"auto-salvage", "true", "autoSalvage",
		"after a power cut of both servers, volumes may wait until you salvage them"},
	{"v1-data-engine", "true", "v1DataEngine",
		"volumes can only use the v2 engine, which is untested with kineshim"},
}

func (r settingRule) accepts(value string, count replicaCount) bool {
	if r.name == defaultReplicaCount {
		return count.fitsText(value)
	}
	return value == r.want
}

func (c *checker) checkSettings(ctx context.Context, count replicaCount) error {
	all, err := kube.List[setting](ctx, c.client, settings, kube.Selector{})
	if err != nil {
		return err
	}

	before := len(c.All)
	for _, rule := range settingRules {
		i := slices.IndexFunc(all, func(s setting) bool { return s.Metadata.Name == rule.name })
		if i < 0 || all[i].predatesV1Support() {
			c.Unsure("upgrade Longhorn to 1.9 or later; if it is only starting, run this again",
				"Longhorn has no setting %s for the v1 engine", rule.name)
			continue
		}

		s := all[i]
		if !rule.accepts(s.forV1(), count) {
			patch := patchCommand("settings.longhorn.io", s.Metadata, map[string]any{"value": s.withV1(rule.want)})
			c.warn(patch+"\nif the chart's values set defaultSettings."+rule.chartKey+", change it there too",
				"the setting %s is %q, so %s", rule.name, s.forV1(), rule.otherwise)
		}
	}
	if len(c.All) == before {
		c.OK("the global settings suit two servers")
	}
	return nil
}

// predatesV1Support recognizes an older setting of the same name, which only the v2 engine used.
func (s setting) predatesV1Support() bool {
	hasOldValue := s.Value == "enabled" || s.Value == "disabled"
	return s.Metadata.Name == "offline-replica-rebuilding" && hasOldValue
}
