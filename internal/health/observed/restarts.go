package observed

import "time"

// PostgresRestart is what a server's PostgreSQL only gets with its next start.
type PostgresRestart struct {
	// Reasons are from its configuration, and complete "it must restart to ...".
	Reasons       []string
	ReplacedFiles []string
}

// PostgresUninstalled is a running PostgreSQL whose Program no longer exists.
type PostgresUninstalled struct{ Program string }

// RollingRestart is the latest request, unless it has stopped at a problem.
type RollingRestart struct {
	Asked time.Time
	By    string
	// It has succeeded unless either of these is set. A canceled one is in progress until its turn ends.
	InProgress, Canceled bool
	// Reason is what it is waiting for, or why it was canceled, as the request stores that.
	Reason string
}

// StoppedRestart is a rolling restart that needs an operator.
type StoppedRestart struct {
	Asked      time.Time
	By, Reason string
	// Restarting is the server that isn't back. It HasReported if it is running, and waits for something.
	Restarting  string
	HasReported bool
	// Silent is a server that hasn't acknowledged the request.
	Silent string
	// ByHand does the turn of Restarting, and Command repeats the request.
	ByHand, Command string
}

// InvalidRestart is a stored request that can't be read.
type InvalidRestart struct{}

// InvalidWindow is a stored update window that can't be read.
type InvalidWindow struct{ Err string }

// UpdateWindow is a window that is set, with what a server needs from it.
type UpdateWindow struct {
	Window string
	// Action is "" unless it will do something, for the reason in Why.
	Action, Why string
	// Withheld is why it won't reboot the server, although that is due.
	Withheld string
}

// MissedWindow is an action that is still due after the window. Command requests it.
type MissedWindow struct{ Action, Why, Prevented, Command string }
