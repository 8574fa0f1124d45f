package main

import "time"

const (
	defaultSocket  = "/var/lib/kineshim/control.sock"
	socketEnv      = "KINESHIM_SOCKET"
	credentialsEnv = "KINESHIM_CREDENTIALS"
	// defaultTimeout limits each request except a promotion. A node responds from memory within
	// milliseconds, so one that takes seconds is hung, and the next socket is tried.
	defaultTimeout = 3 * time.Second
)
