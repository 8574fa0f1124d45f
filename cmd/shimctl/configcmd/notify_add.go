package configcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/proto"
)

// askForIt, in place of a secret's file, selects the terminal or standard input.
const askForIt = "-"

// serviceFlags has the flags that each service needs, and those that it accepts too.
var serviceFlags = map[string]struct{ needed, optional string }{
	config.AlarmNtfy:          {"url-file", "token-file user password-file allow-plain-text"},
	settings.JSONService:      {"url-file", "token-file user password-file allow-plain-text"},
	config.AlarmGotify:        {"url-file token-file", "allow-plain-text"},
	config.AlarmMatrix:        {"url-file token-file chat", "allow-plain-text"},
	config.AlarmTelegram:      {"token-file chat", "url-file allow-plain-text"},
	config.AlarmSlack:         {"url-file", ""},
	config.AlarmDiscord:       {"url-file", ""},
	settings.HeartbeatService: {"url-file", ""},
	settings.MailService:      {"server to", "from user password-file allow-plain-text"},
}

// channelFlags describe a channel. Mail uses the webhook's user, password and AllowPlainText.
type channelFlags struct {
	hook config.AlarmWebhook
	mail config.AlarmMail
}

func newNotifyAdd(a *command.App) *cobra.Command {
	var c channelFlags
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&c.hook.URLFile, "url-file", "", "read the URL from this `file`")
	f.StringVar(&c.hook.TokenFile, "token-file", "", "read the access token from this `file`; - asks for it")
	f.StringVar(&c.hook.User, "user", "", "log in with this `name` and a password")
	f.StringVar(&c.hook.PasswordFile, "password-file", "", "read the password from this `file`")
	f.StringVar(&c.hook.Chat, "chat", "", "the `ID` of the Telegram chat or Matrix room")
	f.BoolVar(&c.hook.AllowPlainText, "allow-plain-text", false, "send mail, tokens and passwords without TLS")
	f.StringVar(&c.mail.Server, "server", "", "the mail server's `host:port`")
	f.StringSliceVar(&c.mail.To, "to", nil, "send mail to this `address`; can be repeated")
	f.StringVar(&c.mail.From, "from", "", "the sender's `address` (default: the first recipient)")

	services := strings.Join(slices.Sorted(maps.Keys(serviceFlags)), ", ")
	cmd := &cobra.Command{
		Use: "add SERVICE", Short: "add an alarm channel for all members, and send a test alert",
		Long: `add adds a channel to the cluster settings, keeps the others, and tests them from this server.
SERVICE is one of: ` + services + `.

It asks for the URL, and for a token or password if one is needed. Scripts pass them in files, or
as lines on standard input, the URL first. It never replaces a channel, or overrides the alarms in a
member's configuration file. To change a channel, remove it first, or use shimctl config edit.`,
		Example: `  sudo shimctl notify add ntfy
  sudo shimctl notify add slack --url-file slack.url
  sudo shimctl notify add mail --server smtp.example.org:587 --user me --to me@example.org`,
		Args: func(_ *cobra.Command, args []string) error {
			// An unexpected argument may be a secret, so the error doesn't repeat it.
			if len(args) != 1 || serviceFlags[args[0]].needed == "" {
				return fmt.Errorf("add takes only a service, and then asks for its URL or token: %s", services)
			}
			return c.complete(args[0], f)
		},
		RunE: withSettings(a, func(ctx context.Context, a *command.App, n *client.Node, args []string) error {
			request, err := c.request(ctx, a, args[0])
			if err != nil {
				return fmt.Errorf("nothing was changed: %w", err)
			}
			return addChannel(ctx, a, n, request)
		}),
	}
	cmd.Flags().AddFlagSet(f)
	return cmd
}

// complete checks the flags for the service, and marks the secrets to ask for.
func (c *channelFlags) complete(service string, flags *pflag.FlagSet) error {
	var errs []error
	flags.VisitAll(func(f *pflag.Flag) {
		needed := slices.Contains(strings.Fields(serviceFlags[service].needed), f.Name)
		optional := slices.Contains(strings.Fields(serviceFlags[service].optional), f.Name)
		given := f.Value.String() != f.DefValue

		switch {
		case given && !needed && !optional:
			errs = append(errs, fmt.Errorf("%s takes no --%s", service, f.Name))
		case needed && !given && strings.HasSuffix(f.Name, "-file"):
			errs = append(errs, f.Value.Set(askForIt))
		case needed && !given:
			errs = append(errs, fmt.Errorf("%s needs --%s", service, f.Name))
		}
	})

	if c.hook.User != "" && c.hook.PasswordFile == "" {
		c.hook.PasswordFile = askForIt
	}
	return errors.Join(errs...)
}

// request reads the secrets, and returns the channel with them.
func (c *channelFlags) request(ctx context.Context, a *command.App, service string) (
	*proto.ChangeSettingsRequest, error,
) {
	hook := c.hook
	if service != settings.JSONService {
		hook.Service = service
	}

	files := map[string][]byte{}
	for _, s := range []struct {
		name string
		path *string
	}{{"URL", &hook.URLFile}, {"token", &hook.TokenFile}, {"password", &hook.PasswordFile}} {
		if *s.path == "" {
			continue
		}

		secret, err := readSecret(ctx, a, *s.path, service+" "+s.name)
		if err == nil && s.path == &hook.URLFile {
			err = checkURL(hook, secret)
		}
		if err != nil {
			return nil, fmt.Errorf("the %s: %w", s.name, err)
		}
		*s.path = "/" + s.name // only a key in files
		files[*s.path] = []byte(secret + "\n")
	}

	var alarms config.Alarms
	switch service {
	case settings.MailService:
		alarms.Mail = c.mail
		alarms.Mail.User, alarms.Mail.PasswordFile = hook.User, hook.PasswordFile
		alarms.Mail.AllowPlainText = hook.AllowPlainText
	case settings.HeartbeatService:
		alarms.Heartbeat.URLFile = hook.URLFile
	default:
		alarms.Webhooks = []config.AlarmWebhook{hook}
	}
	sections := config.SectionsOf(config.Node{Alarms: alarms})
	return &proto.ChangeSettingsRequest{Yaml: []byte(sections.Text(config.AlarmsSection)), Files: files}, nil
}

// checkURL is hook.CheckURL, but names the flag for plain text instead of the key.
func checkURL(hook config.AlarmWebhook, url string) error {
	err := hook.CheckURL(url)
	hook.AllowPlainText = true
	if err != nil && hook.CheckURL(url) == nil {
		return errors.New("others on the network could read the token or password: " +
			"use https://, or add --allow-plain-text")
	}
	return err
}

func readSecret(ctx context.Context, a *command.App, path, prompt string) (_ string, err error) {
	var content []byte
	if path == askForIt {
		content, err = a.Secret(ctx, prompt)
	} else {
		content, err = readNamedFile(path)
	}
	if err != nil {
		return "", err
	}

	secret := strings.TrimSpace(string(textinput.Lenient(content)))
	if secret == "" || strings.ContainsAny(secret, "\r\n") {
		return "", errors.New("expected one line of text: see shimctl notify add --help")
	}
	return secret, nil
}

func addChannel(ctx context.Context, a *command.App, n *client.Node, request *proto.ChangeSettingsRequest) error {
	adding, cancel := context.WithTimeout(ctx, max(a.Timeout, configTimeout))
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.Conn).AddChannel(adding, request)
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if err := printOutcome(a.Stdout, r); err != nil {
		return err
	}

	fmt.Fprintln(a.Stdout, "Sending a test through each channel:")
	if err := tryAlarms(ctx, a); err != nil {
		remove := "shimctl config undo"
		if len(r.GetChanged()) == 0 {
			remove = "shimctl notify remove"
		}
		return fmt.Errorf("the channel is stored, but the test failed: %w\n"+
			"To test again: shimctl notify test. To remove the channel: %s", err, remove)
	}
	return nil
}
