// Package probe gathers facts about this machine for doctor's checks: its disks, clock, ports,
// network, systemd units, PostgreSQL installations, and programs that reboot it. It doesn't evaluate
// them.
//
// Each subject has an interface, which tests fake, and a type that examines the real machine.
package probe
