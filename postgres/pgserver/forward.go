package pgserver

import (
	"context"

	"kineshim/internal/damage"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
)

// Running calls postmaster.Supervisor.Running.
func (s *Server) Running() bool { return s.Process.Running() }

// Exited calls postmaster.Supervisor.Exited.
func (s *Server) Exited() <-chan struct{} { return s.Process.Exited() }

// CleanUp calls postmaster.Supervisor.CleanUp.
func (s *Server) CleanUp(ctx context.Context) (killed []string, err error) {
	return s.Process.CleanUp(ctx)
}

// SocketPath calls statedir.Dir.SocketPath.
func (s *Server) SocketPath() string { return s.Dir.SocketPath() }

// MajorVersion calls pgexec.Runner.MajorVersion.
func (s *Server) MajorVersion(ctx context.Context) (int, error) { return s.Runner.MajorVersion(ctx) }

// Major calls pgexec.Runner.Major.
func (s *Server) Major() int { return s.Runner.Major() }

// ProgramsOf calls pgexec.Runner.ProgramsOf.
func (s *Server) ProgramsOf(ctx context.Context, major int) (string, error) {
	return s.Runner.ProgramsOf(ctx, major)
}

// Run calls pgexec.Runner.Run.
func (s *Server) Run(ctx context.Context, p pgexec.Program) error { return s.Runner.Run(ctx, p) }

// CheckSettings calls pgconf.Writer.CheckSettings.
func (s *Server) CheckSettings(ctx context.Context) error { return s.Conf.CheckSettings(ctx) }

// AcceptSettings calls pgconf.Writer.AcceptSettings.
func (s *Server) AcceptSettings(ctx context.Context) error { return s.Conf.AcceptSettings(ctx) }

// BrokenSettings calls pgconf.Writer.BrokenSettings.
func (s *Server) BrokenSettings() []string { return s.Conf.BrokenSettings() }

// KineDSN calls pgsession.Dialer.KineDSN.
func (s *Server) KineDSN(socketDir string) string { return s.Dialer.KineDSN(socketDir) }

// MarkDamaged calls statedir.Dir.MarkDamaged.
func (s *Server) MarkDamaged(v damage.Verdict) error { return s.Dir.MarkDamaged(v) }

// MarkVerified calls statedir.Dir.MarkVerified.
func (s *Server) MarkVerified(v postgres.Verified) error { return s.Dir.MarkVerified(v) }

// MarkRepaired calls statedir.Dir.MarkRepaired.
func (s *Server) MarkRepaired(r postgres.Repair) error { return s.Dir.MarkRepaired(r) }
