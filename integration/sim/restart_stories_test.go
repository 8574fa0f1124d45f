package sim

import (
	"maps"
	"time"
)

func init() { maps.Copy(stories, restartStories) }

// restartStories are the stories about a node that returns with less than it had.
var restartStories = map[string]func(w *World){
	"standby-ahead-ignored": func(w *World) {
		w.blackout(nodeA)
		w.powerOn(nodeB)
		w.powerOn(nodeA)
		w.comes("a node serves", func() bool { return w.Serves() >= 0 })
		w.powerOn(nodeW)
		w.comes("armed again", w.Armed)
	},
	// The standby has lost WAL, and is back first.
	"restart-trusted": func(w *World) {
		w.blackout(nodeB)
		w.powerOn(nodeB)
		w.powerOn(nodeW)
		w.Run(w.timing.RestartWait/2, nil)
		w.powerOn(nodeA)
		w.comes("armed again", w.Armed)
	},
	"tail-unchecked": func(w *World) {
		w.blackout(nodeA)
		w.powerOn(nodeA)
		w.powerOn(nodeW)
		w.Run(w.timing.RestartWait, nil)
		w.comes("a serves", func() bool { return w.Serves() == nodeA })
		w.powerOn(nodeB)
		w.comes("armed again", w.Armed)
	},
	"setup-failure-ignored": damagedPageStory,
	"timeline-not-skipped":  damagedPageStory,
	// a is cut off right after its new epoch is committed, and b falls back.
	"provisional-serves": func(w *World) {
		w.blackout(-1)
		for id := range nodes {
			w.powerOn(id)
		}
		w.comes("a's epoch is provisional", func() bool { return w.voters[nodeA].rec.Provisional() })
		w.isolate(nodeA, 40*time.Second)
		w.Run(w.timing.RestartWait, nil)
		w.comes("b serves", w.kines[nodeB].enters)
	},
	// The link between the servers fails, and later a restarts.
	"standby-keeps-leadership": func(w *World) {
		w.cut(nodeA, nodeB, true, time.Hour)
		w.comes("a is solo", func() bool { return w.newest().Solo() })
		w.powerOff(nodeA)
		w.comes("b leads", func() bool { return w.voters[nodeB].state == leader })
		w.powerOn(nodeA)
		w.comes("a serves", func() bool { return w.Serves() == nodeA })
	},
}

// damagedPageStory: the primary returns from a power cut, and can't load its table.
func damagedPageStory(w *World) {
	w.blackout(-1)
	w.kines[nodeA].pg.dir.damagedPage = true
	for id := range nodes {
		w.powerOn(id)
	}
	w.comes("b serves", func() bool { return w.Serves() == nodeB })
	w.comes("armed again", w.Armed)
}

// blackout powers all machines off when both data nodes have the same WAL. The given node then lacks
// the newest acknowledged write; -1: none does.
func (w *World) blackout(damaged int) {
	a, b := w.kines[nodeA].pg, w.kines[nodeB].pg
	w.Run(3*time.Second, nil)
	w.comes("both have an acknowledged write", func() bool { return w.check.Acked > 0 && a.dir.tip == b.dir.tip })
	for id := range nodes {
		w.powerOff(id)
	}
	if damaged >= 0 {
		w.kines[damaged].pg.dir.cutBack(w, w.wal[w.check.floor].depth-1)
		w.check.walCut = true
	}
}
