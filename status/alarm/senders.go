package alarm

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
)

// sender is one alarm channel.
type sender struct {
	// name identifies it in the state file, the log and metrics. title is for people. Neither
	// contains secrets.
	name, title string
	// destination returns what distinguishes it from others with its title, which may be secret; nil: nothing.
	destination func() string
	send        func(context.Context, Message) error
}

// identify returns an ID that is the same on all members with this channel. It is too short to confirm a guessed
// secret.
func (s sender) identify() string {
	return fmt.Sprintf("%.2x", sha256.Sum256([]byte(s.address())))
}

// address is equal for channels with the same destination. It may be secret.
func (s sender) address() string {
	if s.destination == nil {
		return s.title
	}
	return s.title + s.destination()
}

// senders returns the configured channels.
func senders(a config.Alarms) (all []sender) {
	if a.Mail.Enabled() {
		all = newMailer(a.Mail, a.CAFile).senders()
	}
	for i, w := range a.Webhooks {
		title := w.Service
		if title == "" {
			title = "webhook"
		}
		hook := webhook{w, a.CAFile}
		all = append(all, sender{fmt.Sprintf("webhooks.%d", i), title, hook.destination, hook.send})
	}
	if len(a.Command) > 0 {
		all = append(all, sender{"command", "command " + a.Command[0], nil, command(a.Command).send})
	}
	return all
}

// channelKinds returns the distinct kinds of the configured channels, sorted. It never returns nil.
func channelKinds(a config.Alarms) []string {
	kinds := []string{}
	for _, w := range a.Webhooks {
		kinds = append(kinds, cmp.Or(w.Service, "webhook"))
	}
	if a.Mail.Enabled() {
		kinds = append(kinds, "mail")
	}
	if len(a.Command) > 0 {
		kinds = append(kinds, "command")
	}
	if a.Heartbeat.Enabled() {
		kinds = append(kinds, heartbeatName)
	}

	slices.Sort(kinds)
	return slices.Compact(kinds)
}

// maxSecret limits the size of a file with a password, a token or a URL.
const maxSecret = 4 << 10

// readSecret returns the first line of the file, which is read for each message, so that it may be
// replaced at any time.
func readSecret(path string) (string, error) {
	return fsutil.Within(fsutil.ExternalTimeout, "read", path, readLine)
}

func readLine(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b := make([]byte, maxSecret+1)
	n, _ := f.Read(b)
	secret := strings.TrimSpace(string(textinput.Lenient(b[:n])))
	switch {
	case secret == "":
		return "", fmt.Errorf("%s is empty", path)
	case n > maxSecret || strings.ContainsAny(secret, "\r\n"):
		return "", fmt.Errorf("%s has more than one line", path)
	}
	return secret, nil
}

const caFileKey = "alarms.ca_file"

// trust returns the TLS settings, which trust the CAs in the file and the system's.
func trust(caFile string) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile == "" {
		return c, nil
	}
	pem, err := fsutil.ReadExternal(caFile)
	if err != nil {
		return nil, config.KeyError{Key: caFileKey, Err: err}
	}
	if c.RootCAs, err = x509.SystemCertPool(); err != nil {
		c.RootCAs = x509.NewCertPool()
	}
	if !c.RootCAs.AppendCertsFromPEM(textinput.Lenient(pem)) {
		return nil, config.KeyError{Key: caFileKey, Err: errors.New("there is no certificate in " + caFile)}
	}
	return c, nil
}

// Problems returns why messages could not be sent, judging by the configured files. The member runs
// anyway, and rereads them for each message.
func Problems(a config.Alarms) (all []config.KeyError) {
	files := a.Files()
	for _, key := range slices.Sorted(maps.Keys(files)) {
		var err error
		if key == caFileKey {
			_, err = trust(files[key])
		} else if _, err = readSecret(files[key]); err != nil {
			err = config.KeyError{Key: key, Err: err}
		}
		if problem, ok := errors.AsType[config.KeyError](err); ok {
			all = append(all, problem)
		}
	}
	if len(a.Command) > 0 {
		if _, err := fsutil.Within(fsutil.ExternalTimeout, "find", a.Command[0], exec.LookPath); err != nil {
			all = append(all, config.KeyError{Key: "alarms.command", Err: err})
		}
	}
	return all
}
