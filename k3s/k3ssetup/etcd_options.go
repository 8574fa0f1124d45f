package k3ssetup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
)

// This file finds options that were meant for etcd, and don't work with kineshim. k3s starts with all
// of them. Values are never quoted, because some are secrets.

const (
	useBackups   = "run shimctl backup setup instead (docs/set-up/backup.md)"
	useMetrics   = "scrape kineshim's http_listen instead of port 2381 (docs/reference/metrics.md)"
	useRetention = "set native.auto_compaction_retention in kineshim.yaml instead"
	useTiming    = "kineshim has timing.heartbeat_timeout instead, which init fixes for the cluster"
)

// etcdArgReplacements has the arguments of etcd for which kineshim has something else.
var etcdArgReplacements = map[string]string{
	"auto-compaction-mode":      useRetention,
	"auto-compaction-retention": useRetention,
	"election-timeout":          useTiming,
	"heartbeat-interval":        useTiming,
	"listen-client-urls":        "set client_listen in kineshim.yaml instead",
	"listen-metrics-urls":       useMetrics,
	"log-level":                 "set log.level in kineshim.yaml instead",
	"max-request-bytes":         "set native.max_request_bytes in kineshim.yaml instead",
	"max-txn-ops":               "set native.max_txn_ops in kineshim.yaml instead",
	"metrics":                   useMetrics,
	"quota-backend-bytes":       "kineshim's limits follow from the disk and the memory instead",
}

// apiServerOverrides has the API server's options that override one of k3s's.
var apiServerOverrides = map[string]string{
	"etcd-servers": "datastore-endpoint", "etcd-cafile": "datastore-cafile",
	"etcd-certfile": "datastore-certfile", "etcd-keyfile": "datastore-keyfile",
}

func etcdMistakes(cfg config.Node, k k3sconfig.Server) []Mistake {
	if k.Agent { // it has neither etcd nor an API server
		return nil
	}
	return slices.Concat(embeddedEtcdMistakes(k), compactionMistakes(cfg, k), bypassMistakes(k))
}

// ignoredOption returns the name of an option of embedded etcd, and its replacement; "" for all other
// flags. etcd-disable-snapshots is among those, because it asks for what happens anyway.
func ignoredOption(k k3sconfig.Server, v k3sconfig.Value) (name, replacement string) {
	switch {
	case v.Flag == "etcd-arg" && v.Text != "":
		key, _, _ := strings.Cut(strings.TrimPrefix(v.Text, "--"), "=")
		key = strings.TrimRight(key, "+-")
		return "etcd-arg " + key, cmp.Or(etcdArgReplacements[key], "kineshim has no such setting")
	case !k.Enabled(v.Flag):
		return "", ""
	case v.Flag == "etcd-expose-metrics":
		return v.Flag, useMetrics
	case strings.HasPrefix(v.Flag, "etcd-snapshot-"), strings.HasPrefix(v.Flag, "etcd-s3"):
		return v.Flag, useBackups
	}
	return "", ""
}

// embeddedEtcdMistakes has one mistake for each file and replacement.
func embeddedEtcdMistakes(k k3sconfig.Server) (all []Mistake) {
	type group struct{ file, remedy string }
	var groups []group
	names := map[group][]string{}

	flags := slices.DeleteFunc(slices.Collect(maps.Keys(k.Flags())),
		func(flag string) bool { return !strings.HasPrefix(flag, "etcd-") })
	for _, v := range k.Values(flags...) {
		name, replacement := ignoredOption(k, v)
		g := group{v.File, replacement}
		if name == "" || slices.Contains(names[g], name) {
			continue
		}
		if names[g] == nil {
			groups = append(groups, g)
		}
		names[g] = append(names[g], name)
	}

	for _, g := range groups {
		all = append(all, Mistake{
			Problem: fmt.Sprintf("with kineshim, k3s ignores %s in %s", strings.Join(names[g], ", "), g.file),
			Remedy:  g.remedy + ". Once k3s uses kineshim, remove that from the file",
		})
	}
	return all
}

func compactionMistakes(cfg config.Node, k k3sconfig.Server) []Mistake {
	value, from, _ := k.ComponentOption("etcd-compaction-interval", "kube-apiserver-arg")
	interval, err := time.ParseDuration(value)
	apiServerCompacts := err != nil || interval != 0
	engineCompacts := cfg.Engine == config.EngineKine || cfg.Native.AutoCompactionRetention != 0
	if apiServerCompacts || engineCompacts {
		return nil
	}

	return []Mistake{{
		Problem: fmt.Sprintf("k3s's kube-apiserver-arg has etcd-compaction-interval=%s in %s, and kineshim doesn't "+
			"compact by itself, so old revisions would fill the memory and the disk", value, from.File),
		// Removing it could uncover the same value in an earlier file.
		Remedy: "set native.auto_compaction_retention: 10m in kineshim.yaml on both servers, or change that value to 5m" +
			restartStep(k, from),
	}}
}

// bypassMistakes finds options with which the API server doesn't use k3s's datastore.
func bypassMistakes(k k3sconfig.Server) (all []Mistake) {
	for _, option := range slices.Sorted(maps.Keys(apiServerOverrides)) {
		value, from, found := k.ComponentOption(option, "kube-apiserver-arg")
		own := apiServerOverrides[option]
		if agrees := k.UsesKineshim() && value == k.Setting(own); !found || agrees {
			continue
		}
		all = append(all, Mistake{
			Problem: fmt.Sprintf("k3s's kube-apiserver-arg has %s in %s, which overrides %s, so the API server may "+
				"not reach kineshim", option, from.File, own),
			Remedy: "remove it there, and set only " + own + restartStep(k, from),
		})
	}

	if value, from, _ := k.ComponentOption("etcd-servers-overrides", "kube-apiserver-arg"); value != "" {
		all = append(all, Mistake{
			Problem: fmt.Sprintf("k3s's kube-apiserver-arg has etcd-servers-overrides in %s, so kineshim neither "+
				"migrates, replicates nor backs up those resources", from.File),
			Remedy: "save those that you need with kubectl, to create them again in kineshim, and remove it there" +
				restartStep(k, from),
		})
	}
	return all
}
