package longhorn

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"kineshim/workloads/kube"
)

// chartClass is the storage class that Longhorn keeps recreating from a ConfigMap of its chart.
const chartClass = "longhorn"

type storageClass struct {
	Metadata    metadata
	Provisioner string
	Parameters  map[string]string
}

// corrections returns the parameters that should change. A missing one is left to the global settings.
func (s storageClass) corrections(count replicaCount) map[string]string {
	want := map[string]string{}
	if n, found := s.Parameters["numberOfReplicas"]; found && !count.fitsText(n) {
		want["numberOfReplicas"] = strconv.Itoa(wantedReplicas)
	}
	if s.Parameters["dataLocality"] == strictLocal {
		want["dataLocality"] = "best-effort"
	}
	if s.Parameters["replicaSoftAntiAffinity"] == "enabled" {
		want["replicaSoftAntiAffinity"] = "disabled"
	}
	if !isV1(s.Parameters["dataEngine"]) {
		want["dataEngine"] = "v1"
	}
	return want
}

func (c *checker) checkClasses(ctx context.Context, count replicaCount) error {
	all, err := kube.List[storageClass](ctx, c.client, storageClasses, kube.Selector{})
	if err != nil {
		return err
	}

	for _, class := range all {
		want := class.corrections(count)
		if class.Provisioner != driver || len(want) == 0 {
			continue
		}

		var has []string
		for _, name := range slices.Sorted(maps.Keys(want)) {
			has = append(has, fmt.Sprintf("%s %q instead of %q", name, class.Parameters[name], want[name]))
		}
		c.warn(class.remedy(want),
			"the storage class %s gives new volumes %s", class.Metadata.Name, strings.Join(has, ", and "))
	}
	return nil
}

// remedy replaces the class, because its parameters are immutable. Existing volumes aren't affected.
func (s storageClass) remedy(want map[string]string) string {
	if s.Metadata.Name == chartClass {
		return kubectl + " -n longhorn-system edit configmap longhorn-storageclass\n" +
			"correct it there, and Longhorn replaces the class. Also correct the chart's values: see " + manual
	}
	return patchCommand("storageclass", s.Metadata, map[string]any{"parameters": want}) +
		" --dry-run=client -o json | " + kubectl + " replace --force -f -"
}
