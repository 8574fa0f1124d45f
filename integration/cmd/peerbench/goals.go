package main

import (
	"fmt"
	"slices"

	"kineshim/integration/benchmark"
)

// findGoals compares the results with the goals. A quick run has results for all of them, except a
// get through another server.
func findGoals(results []result) []benchmark.Goal {
	var goals []benchmark.Goal
	for _, ours := range results {
		if ours.System != kineshim {
			continue
		}
		l := ours.line()
		if l.rate > 0 {
			goals = append(goals, benchmark.Goal{What: fmt.Sprintf("%s: event after the response, p99", l), Unit: " ms",
				Value: ours.Latency.P99, Least: 5, Aim: 1, Void: ours.void()})
		}
		for _, t := range targets {
			if t.op != l.op || !slices.Contains(t.workers, l.workers) || l.keys != listKeys {
				continue
			}
			theirs, ok := resultOf(results, t.peer, l)
			if !ok || theirs.OpsPerSec == 0 || t.p99 && theirs.Latency.P99 == 0 {
				continue
			}
			goal := benchmark.Goal{What: fmt.Sprintf("%s: rate vs %s", l, t.peer), Unit: "×",
				Value: ours.OpsPerSec / theirs.OpsPerSec,
				Least: t.least, Aim: t.aim, Above: true, Void: ours.void()}
			if t.p99 {
				goal.What, goal.Value, goal.Above = fmt.Sprintf("%s: p99 vs %s", l, t.peer),
					ours.Latency.P99/theirs.Latency.P99, false
			}
			goals = append(goals, goal)
		}
	}
	return append(goals, compareOwn(results)...)
}

// targets are for our rate, or our 99th percentile, as a multiple of a peer's.
var targets = []struct {
	op         string
	workers    []int
	peer       string
	p99        bool
	least, aim float64
}{
	{op: opCreate, workers: manyWorkers, peer: etcd3, least: 1.7, aim: 2.5},
	{op: opUpdate, workers: manyWorkers, peer: etcd3, least: 1.7, aim: 2.5},
	{op: opDelete, workers: manyWorkers, peer: etcd3, least: 1.7, aim: 2.5},
	{op: opCreate, workers: []int{1}, peer: etcd3, least: 1.1, aim: 1.4},
	{op: opGet, workers: allWorkers, peer: etcd3, least: 1.5, aim: 2},
	{op: opGet, workers: allWorkers, peer: etcd1, least: 1, aim: 1.5},
	{op: opList500, workers: allWorkers, peer: etcd1, least: 1.2, aim: 2},
	{op: opListAll, workers: []int{1, 4, 16, 64, 256}, peer: etcd1, least: 1.2, aim: 2},
	{op: opCount, workers: allWorkers, peer: etcd1, least: 10, aim: 10},
	{op: opHot, workers: []int{64}, peer: etcd1, least: 3, aim: 10},
	{op: opCreate, workers: []int{64}, peer: etcd3, p99: true, least: 1, aim: 0.5},
	{op: opUpdate, workers: []int{64}, peer: etcd3, p99: true, least: 1, aim: 0.5},
	{op: opDelete, workers: []int{64}, peer: etcd3, p99: true, least: 1, aim: 0.5},
}

// ownRatios are for one of our rates as a multiple of another: a count of many keys should cost the
// same as one of few, and a linearizable get as much on the standby as on the primary.
var ownRatios = []struct {
	op, than   string
	workers    int
	least, aim float64
}{
	{op: opCount, than: opCountFew, workers: 64, aim: 0.8},
	{op: opGetOther, than: opGet, workers: 16, least: 0.5, aim: 0.9},
}

func compareOwn(results []result) (goals []benchmark.Goal) {
	for _, r := range ownRatios {
		ours, ok1 := resultOf(results, kineshim, line{op: r.op, workers: r.workers, keys: listKeys})
		than, ok2 := resultOf(results, kineshim, line{op: r.than, workers: r.workers, keys: listKeys})
		if ok1 && ok2 && than.OpsPerSec > 0 {
			goals = append(goals, benchmark.Goal{What: fmt.Sprintf("%s: rate vs our own %s", ours.line(), r.than), Unit: "×",
				Value: ours.OpsPerSec / than.OpsPerSec, Least: r.least, Aim: r.aim, Above: true, Void: ours.void() || than.void()})
		}
	}
	return goals
}
