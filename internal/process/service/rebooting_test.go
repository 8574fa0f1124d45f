package service

import "testing"

func TestEndsInReboot(t *testing.T) {
	const stop, reboot = "7 k3s.service stop waiting\n", "8 reboot.target start waiting\n"
	for jobs, want := range map[string]bool{
		"":                                       false,
		stop:                                     false,
		stop + reboot:                            true,
		"9 kexec.target start waiting\n":         true,
		"9 reboot.target stop waiting\n":         false,
		"9 poweroff.target start waiting":        false,
		reboot + "9 halt.target start waiting\n": false,
	} {
		if got := endsInReboot(jobs); got != want {
			t.Errorf("endsInReboot(%q) = %t, want %t", jobs, got, want)
		}
	}
}
