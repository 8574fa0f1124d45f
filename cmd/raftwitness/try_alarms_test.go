package main

import (
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/process/service"
)

func TestHiddenFiles_ReportsProtectedHome(t *testing.T) {
	unit := service.Sandbox{ProtectHome: "yes"}
	a := config.Alarms{Command: []string{"/home/pi/notify.sh"}, CAFile: "/etc/ssl/ca.crt"}
	if err := hiddenFiles(unit, a); err == nil ||
		!strings.HasPrefix(err.Error(), "alarms.command: the service can't access /home/pi/notify.sh") ||
		strings.Contains(err.Error(), "ca.crt") {
		t.Error(err)
	}
	if err := hiddenFiles(service.Sandbox{}, a); err != nil {
		t.Errorf("without a unit: %v", err)
	}
}
