package workloads

import (
	"os"
	"path/filepath"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/workloads/fence"
	"kineshim/workloads/rules"
)

// unfinishedCutFile exists in Config.RunDir from before a power cut is announced until the switch has
// read off, or all attempts have failed. It lets a restarted kineshim continue the attempts.
const unfinishedCutFile = "workloads-unfinished-cut"

// recordUnfinishedCut creates or removes the file. Without it, a restart only ends the attempts early.
func (m *Manager) recordUnfinishedCut(unfinished bool) {
	if m.cfg.RunDir == "" {
		return
	}
	path := filepath.Join(m.cfg.RunDir, unfinishedCutFile)
	err := os.RemoveAll(path)
	if err == nil && unfinished {
		err = os.WriteFile(path, nil, 0o600)
	}
	if err != nil {
		m.cfg.Log.Warn("can't record whether a power-off is in progress", "error", err)
	}
}

// continuesCut reports whether the node's power cut was announced and interrupted, and may still be retried.
func (m *Manager) continuesCut(node *core.Node) bool {
	if m.cfg.RunDir == "" || node.Annotations[rules.FencedAnnotation] == "" {
		return false
	}
	info, err := os.Stat(filepath.Join(m.cfg.RunDir, unfinishedCutFile))
	return err == nil && time.Since(info.ModTime()).Abs() < fence.RetryFor
}
