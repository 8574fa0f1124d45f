package site

import "testing"

func TestService_TimersFollowKineshim(t *testing.T) {
	const (
		triggers = "kineshim-{checks,images,restart,volumes}.timer kineshim-volumes.path"
		active   = "echo " + triggers + " | xargs -n1 systemctl is-active"
		gone     = "systemctl list-units kineshim-{checks,images,restart,volumes}'.*' | grep '^0 loaded units'"
		lastRun  = "$(systemctl show --value -p ExecMainStartTimestampMonotonic kineshim-checks)"
		awaitRun = "; for i in $(seq $limit); do [ " + lastRun + " -le $last ] || exit 0; sleep 1; done; false"
		install  = "dpkg -i /lab/dist/kineshim_*.deb; "
	)
	s := New(t, WithPostgres)
	s.InstallPackages()
	h := s.Node2
	h.Run("systemctl start kineshim; " + gone) // it has no configuration
	s.CreateCluster("")
	h.Run(active)
	for _, restart := range []string{"systemctl restart kineshim", "systemctl kill -s KILL --kill-who main kineshim"} {
		h.Until("systemctl show -p ActiveState kineshim-checks", "=inactive")
		h.Run("limit=20 last=" + lastRun + "; " + restart + awaitRun)
	}

	h.Reboot("reboot")
	h.Until(active + " && shimctl wait")
	h.Until("systemctl show -p ActiveState kineshim-checks", "=inactive")
	h.Run("limit=90 last=" + lastRun + awaitRun)
	h.Until("test $(systemctl show --value -p ExecMainExitTimestampMonotonic kineshim-images) != 0")
	h.Run("journalctl -b -u kineshim-checks -u kineshim-images -u kineshim-restart -u kineshim-volumes", "No entries")
	h.Run("test $(journalctl -b | grep -c 'ordering cycle') = 0")

	h.Run(install + active)
	// A downgrade to a package without timers, and back.
	h.Run(`dpkg-deb -R /lab/dist/kineshim_*.deb old; units=old/usr/lib/systemd/system
		rm $units/kineshim-{checks,images,restart,volumes}.*
		sed -i 's/ kineshim-[a-z]*.timer//g; /^Wants=kineshim-volumes.path/d' $units/kineshim.service
		dpkg-deb -Znone -b old; dpkg -i old.deb; ` + gone)
	h.Run(install + active)
	// The same in rpm's order.
	h.Run(`old/DEBIAN/prerm 1; rm /usr/lib/systemd/system/kineshim-{checks,images,restart,volumes}.*
		old/DEBIAN/postrm 1`)
	h.Until(gone)
	h.Run(install + active)
	h.Run("dpkg -r kineshim; " + gone)
}
