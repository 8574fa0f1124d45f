// Package configcmd has the commands that change and test the cluster settings: config and notify.
package configcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/databases/appsecret"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/proto"
)

// configTimeout is how long to wait for a change, in which each member applies the settings.
const configTimeout = 2 * time.Minute

const alreadySet = "The cluster already has these settings."

// NewConfig returns the command config.
func NewConfig(a *command.App) *cobra.Command {
	get := &cobra.Command{
		Use: "get", Short: "print the cluster settings", Args: command.NoArgs,
		Long: `get prints the cluster settings as YAML. The paths in it are this server's copies of the secrets.
Sections that are only in this server's configuration file follow as comments. The last comments
name the settings that are kept elsewhere, and the command that shows each.`,
		RunE: withSettings(a, func(ctx context.Context, a *command.App, n *client.Node, _ []string) error {
			text, err := getSettings(ctx, a, n)
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(a.Stdout, "%s\n%s", text, otherSettingsComment())
			return err
		}),
	}
	var options review
	set := &cobra.Command{
		Use: "set [FILE]", Short: "replace sections of the cluster settings", Args: cobra.MaximumNArgs(1),
		Long: `set reads YAML from the file or from standard input. Each section in it replaces that whole section
on all members. The files that it names are copied to them, so you can delete the originals. To
change a secret, run set again.` + removalHelp,
		Example: `  echo 'vips: [{address: 192.168.1.50}]' | sudo shimctl config set
  sudo shimctl config set --dry-run alarms.yaml`,
		RunE: withSettings(a, options.setSettings),
	}
	options.addFlags(set)
	unset := &cobra.Command{
		Use: "unset SECTION...", Short: "remove sections, so that each member uses its own file again",
		Example: `  sudo shimctl config unset alarms`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("unset needs a section: " + strings.Join(config.ClusterSections, ", "))
			}
			var errs []error
			for _, name := range args {
				errs = append(errs, config.CheckClusterSection(name))
			}
			return errors.Join(errs...)
		},
		RunE: withSettings(a, func(ctx context.Context, a *command.App, n *client.Node, names []string) error {
			return ChangeSettings(ctx, a, n, &proto.ChangeSettingsRequest{Unset: names})
		}),
	}
	edit := &cobra.Command{
		Use: "edit", Short: "change the cluster settings in an editor", Args: command.NoArgs,
		Long: `edit opens the cluster settings in $VISUAL, $EDITOR or the system's editor. It sets the sections
that you change, and unsets those that you delete. An empty file cancels the edit.` + removalHelp,
		RunE: withSettings(a, options.editSettings),
	}
	options.addFlags(edit)
	undo := &cobra.Command{
		Use: "undo", Short: "bring back the settings from before the last change", Args: command.NoArgs,
		Long: `undo restores the sections that the last change on this server has replaced or removed, with their
secrets. Run it on the server where you made that change. A second undo makes the change again.`,
		RunE: withSettings(a, func(ctx context.Context, a *command.App, n *client.Node, _ []string) error {
			return ChangeSettings(ctx, a, n, &proto.ChangeSettingsRequest{Undo: true})
		}),
	}
	cmd := command.Group("config", "set alarms, virtual addresses and applications for all members", get, set, unset,
		edit, undo)
	cmd.Long = `config manages the cluster settings, on either server. They can have these sections of the
configuration file: ` + strings.Join(config.ClusterSections, ", ") + `. A section that is set
takes precedence over the members' files, and needs no restart. Members that are down or replaced
get it when they connect. The witness only gets the alarms.`
	return cmd
}

// withSettings connects to the local node for f.
func withSettings(a *command.App, f func(context.Context, *command.App, *client.Node, []string) error) command.RunE {
	return command.Run(func(ctx context.Context, args []string) error {
		if a.IsRemote() {
			return errors.New("the cluster settings contain secrets, and aren't available remotely: " +
				"run sudo shimctl config on a server")
		}
		n, err := a.Open(ctx)
		if err != nil {
			return err
		}
		defer n.Close()
		return f(ctx, a, n, args)
	})
}

// getSettings returns the cluster settings, followed by comments.
func getSettings(ctx context.Context, a *command.App, n *client.Node) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.Conn).Get(ctx, &proto.GetSettingsRequest{})
	if err != nil {
		return nil, client.ExplainCallError(n.Address, err)
	}
	text := r.GetYaml()
	if len(text) == 0 {
		text = fmt.Appendf(nil, "# There are no cluster settings. Sections: %s.\n",
			strings.Join(config.ClusterSections, ", "))
	}
	if len(r.GetFileYaml()) > 0 {
		text = fmt.Appendf(text, "# Only in the configuration file of %s:\n", n.Status.GetNode())
		for line := range bytes.Lines(r.GetFileYaml()) {
			text = append(append(text, '#'), line...)
		}
	}
	return text, nil
}

func (o *review) setSettings(ctx context.Context, a *command.App, n *client.Node, args []string) error {
	source, read := "standard input", func(string) ([]byte, error) { return readLimited(a.Stdin) }
	if len(args) > 0 && args[0] != "-" {
		source, read = args[0], config.Read
	} else if termsafe.IsTerminal(a.Stdin) {
		return exitcode.Errorf(exitcode.Usage,
			"set needs a file, or YAML on standard input; for an editor, run shimctl config edit")
	}
	text, err := read(source)
	if err != nil {
		return fmt.Errorf("read the settings: %w", err)
	}
	sections, err := config.ParseSections(source, text)
	if err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if len(sections.Names) == 0 {
		return fmt.Errorf("%s has no settings: it needs one of %s", source, strings.Join(config.ClusterSections, ", "))
	}
	request, err := RequestToSet(sections, readNamedFile)
	if err != nil {
		return err
	}
	if err := o.approve(ctx, a, n, request); err != nil || o.dryRun {
		return err
	}
	return ChangeSettings(ctx, a, n, request)
}

// RequestToSet returns a request with the sections, and the files that they name.
func RequestToSet(sections config.Sections, read func(string) ([]byte, error)) (*proto.ChangeSettingsRequest, error) {
	request := &proto.ChangeSettingsRequest{Files: map[string][]byte{}}
	for _, name := range sections.Names {
		size := 0
		err := sections.ReplacePaths(name, func(_, path string) (_ string, err error) {
			request.Files[path], err = read(path)
			if size += len(request.Files[path]); size > settings.MaxSectionBytes {
				return path, errTooLarge
			}
			return path, err
		})
		if err != nil {
			return nil, fmt.Errorf("nothing was changed:\n%w", err)
		}
		request.Yaml = append(request.Yaml, sections.Text(name)...)
	}
	return request, nil
}

var errTooLarge = fmt.Errorf("a section is limited to %d KiB, including its files", settings.MaxSectionBytes>>10)

func readNamedFile(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO would block
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	return readLimited(f)
}

func readLimited(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, settings.MaxSectionBytes+1))
	if len(b) > settings.MaxSectionBytes {
		return nil, errTooLarge
	}
	return b, err
}

// ChangeSettings sends the request, and prints what has changed on each member.
func ChangeSettings(ctx context.Context, a *command.App, n *client.Node, request *proto.ChangeSettingsRequest) error {
	ctx, cancel := context.WithTimeout(ctx, max(a.Timeout, configTimeout))
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.Conn).Change(ctx, request)
	if err != nil {
		return client.ExplainCallError(n.Address, err)
	}
	if err := printOutcome(a.Stdout, r); err != nil {
		return err
	}
	if !request.Guarded { // otherwise the operator has just seen them
		printRemovals(a.Stdout, "This has removed:", r)
	}

	changedVIPs := slices.Contains(r.GetChanged(), "vips")
	if changedVIPs {
		fmt.Fprintln(a.Stdout, "For k3s and other clients, see docs/operate/maintenance.md#change-the-virtual-address.")
	}
	if changedVIPs || slices.Contains(r.GetChanged(), config.ApplicationsSection) {
		appsecret.ReportOutdated(ctx, n.Conn, a.Stdout)
	}

	removed := slices.DeleteFunc(r.GetChanged(), func(name string) bool { return !slices.Contains(request.Unset, name) })
	if len(removed) > 0 {
		fmt.Fprintf(a.Stdout, "Removed %s. To bring back the previous settings, with their secrets: shimctl config undo\n",
			strings.Join(removed, ", "))
	}
	return nil
}

// printOutcome prints what has changed on each member, or returns why the change failed.
func printOutcome(out io.Writer, r *proto.ChangeSettingsResponse) error {
	if len(r.GetErrors()) > 0 {
		return errors.New(strings.Join(r.GetErrors(), "\n"))
	}
	if len(r.GetChanged()) == 0 {
		fmt.Fprintln(out, alreadySet)
	} else {
		fmt.Fprintf(out, "Changed %s.\n", strings.Join(r.GetChanged(), ", "))
	}
	fmt.Fprintln(out, render.Indent(strings.Join(r.GetMembers(), "\n")))
	return nil
}
