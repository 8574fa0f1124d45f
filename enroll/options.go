package enroll

import (
	"time"

	"kineshim/backup/backupflags"
	"kineshim/backup/recovery"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
)

// Options are the command line's flags and arguments.
type Options struct {
	// Config is the path of the node's configuration, Enrolments the directory for the other
	// members' enrolment files, and Enrolment such a file.
	Config, Enrolments, Enrolment string
	// Advertise is the address at which the other members reach this machine, Name its name in the
	// cluster, and VIP the virtual addresses, separated by commas.
	Advertise, Name, VIP string
	DataDir              string
	// Witness is the host:port of a remote witness; "": the witness joins with a token.
	Witness string
	// ForRole is the role that a new token is for; "": all roles that are missing.
	ForRole string
	// ValidFor is the lifetime of tokens and operators' certificates.
	ValidFor time.Duration
	DryRun   bool
	// Operator is the name of an operator who gets a certificate, May what it allows, and Out the
	// file to write.
	Operator, May, Out string
	// K3s makes init configure k3s. K3sTokenFile and K3sAgentTokenFile have existing tokens for it.
	K3s                             bool
	K3sTokenFile, K3sAgentTokenFile string
	// From and Moment name the backup that init restores. VIPGiven means that VIP, even if it is
	// empty, replaces the backup's addresses.
	From     backupflags.Destination
	Moment   backupflags.Moment
	VIPGiven bool
	// Rehearsal keeps the restored cluster away from everything that the original one uses.
	Rehearsal bool
	// SystemRoot is the directory below which k3s's files are; "" is /.
	SystemRoot string
	// Check makes init and join stop after the validation.
	Check bool
	// Flags are written to a generated configuration.
	config.Flags
	// Warn prints a warning.
	Warn func(string)

	// backup and backupTokens are set by InitFromBackup.
	backup       *recovery.Source
	backupTokens k3sconfig.Tokens
}
