package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	. "kineshim/cmd/shimctl/internal/clitest"
)

// importEnvironment lists libpq's variables that have their effect on an import. It runs main, which
// changes the environment.
func importEnvironment(t *testing.T) (items []string) {
	dir := t.TempDir()
	passwords, services := filepath.Join(dir, "passwords"), filepath.Join(dir, "services")
	for path, text := range map[string]string{passwords: "*:*:*:*:stored\n", services: "[old]\nuser=listed\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	source := "postgres://" + serveRefusingPostgres(t) + "/k3s"
	for effect, variables := range map[string][]string{
		"user:clerk":       {"PGUSER=clerk"},
		"user:listed":      {"PGSERVICE=old", "PGSERVICEFILE=" + services},
		"password:typed":   {"PGPASSWORD=typed"},
		"password:stored":  {"PGPASSFILE=" + passwords},
		"options:-cjit=on": {"PGOPTIONS=-cjit=on"},
		"can't be read":    {"PGSSLROOTCERT=" + filepath.Join(dir, "missing")},
		"refused TLS":      {"PGSSLMODE=require"},
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(variables, "HOME="+dir, asShimctl+"=--socket\n"+DeadSocket(t)+"\nimport\n"+source)
		out, _ := cmd.CombinedOutput() // every import fails

		loggedInWithoutTLS := effect == "refused TLS" && strings.Contains(string(out), "password:")
		if loggedInWithoutTLS || !strings.Contains(string(out), effect) {
			t.Logf("with %q, the import printed %q; want %q", variables, out, effect)
			continue
		}
		for _, variable := range variables {
			name, _, _ := strings.Cut(variable, "=")
			items = append(items, "environment of import "+name)
		}
	}
	return items
}

// serveRefusingPostgres returns the address of a server without TLS, which refuses each login with an
// error that quotes it.
func serveRefusingPostgres(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan struct{})
	t.Cleanup(func() {
		listener.Close()
		<-stopped
	})

	go func() {
		defer close(stopped)
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			refuseLogin(conn)
		}
	}()
	return listener.Addr().String()
}

// refuseLogin ignores errors, which the client reports.
func refuseLogin(conn net.Conn) {
	defer conn.Close()
	server := pgproto3.NewBackend(conn, conn)
	first, _ := server.ReceiveStartupMessage()
	login, isLogin := first.(*pgproto3.StartupMessage)
	if !isLogin {
		_, _ = conn.Write([]byte("N"))
		return
	}

	server.Send(&pgproto3.AuthenticationCleartextPassword{})
	_ = server.Flush()
	reply, _ := server.Receive()
	if password, ok := reply.(*pgproto3.PasswordMessage); ok {
		login.Parameters["password"] = password.Password
	}

	server.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28P01", Message: fmt.Sprint(login.Parameters)})
	_ = server.Flush()
}
