package settings

import (
	"fmt"
	"path/filepath"
	"slices"

	"kineshim/internal/config"
)

// removals describes what is in effect now, and wouldn't be after the proposal. It names no secret.
func (s Snapshot) removals(proposal map[string]section, file config.Node, others []exchanged) (all []string) {
	before, unreadable := s.inventory(file)
	after, _ := s.with(proposal).inventory(file) // the check refuses a proposal that it can't read
	for item, description := range before {
		if _, kept := after[item]; !kept {
			all = append(all, description)
		}
	}

	for _, name := range unreadable {
		if _, replaced := proposal[name]; replaced {
			all = append(all, "whatever is in "+name+", which this version can't read")
		}
	}
	if !s.Has(config.AlarmsSection) && s.with(proposal).Has(config.AlarmsSection) {
		all = append(all, overriddenAlarms(others)...)
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// overriddenAlarms describes the alarms in the other members' files, whose channels we don't know.
func overriddenAlarms(others []exchanged) (all []string) {
	for _, o := range others {
		switch inFile := o.reply.FileHasAlarms; {
		case o.err != nil || inFile == nil:
			all = append(all, "any alarm channels in the configuration file of "+o.member.Name+", which can't be checked")
		case *inFile:
			all = append(all, "the alarm channels in the configuration file of "+o.member.Name+", unless you copied them")
		}
	}
	return all
}

// inventory maps the identity of each database, alarm channel and address to its description.
type inventory map[any]string

// inventory includes sections that don't fit this machine, because the other server may use them.
func (s Snapshot) inventory(cfg config.Node) (_ inventory, unreadable []string) {
	for _, name := range s.Names() {
		parsed, err := s.parse(name)
		if err != nil {
			unreadable = append(unreadable, name)
			continue
		}
		cfg = parsed.Override(cfg)
	}

	all := inventory{}
	for _, database := range cfg.Applications.Databases {
		for _, name := range database.Names() {
			all.add("the database %s", name)
		}
	}
	for _, namespace := range cfg.Applications.Requests.Namespaces {
		all.add("the permission for %s to ask for databases (applications.requests)", namespace)
	}
	all.addAddresses(cfg)
	all.addChannels(s.withSecrets(cfg.Alarms))
	return all, unreadable
}

// add adds an item that its description identifies.
func (all inventory) add(format string, args ...any) {
	description := fmt.Sprintf(format, args...)
	all[description] = description
}

func (all inventory) addAddresses(cfg config.Node) {
	for _, v := range cfg.VIPs {
		if prefix, err := v.Prefix(); err == nil { // the check refuses others
			all.add("the virtual address %s", prefix.Addr())
		}
	}
	for key, port := range map[string]int{"vip_etcd.port": cfg.VIPEtcd.Port, "applications.port": cfg.Applications.Port} {
		if port != 0 {
			all.add("port %d of the virtual address (%s)", port, key)
		}
	}
	for _, address := range cfg.Applications.Listen {
		all.add("the address %s (applications.listen)", address)
	}
	if cfg.APIServer.Listen != "" {
		all.add("the address %s (apiserver.listen)", cfg.APIServer.Listen)
	}
}

// destination identifies a channel. A new token or password doesn't make it another one.
type destination struct{ service, address, chat string }

func (all inventory) addChannels(c channels) {
	webhooks := c.Webhooks
	for _, channel := range ChannelsOf(c.Alarms) {
		to := destination{service: channel.Service}
		switch channel.Service {
		case MailService:
			to.address = channel.Name
		case HeartbeatService:
			to.address = c.resolved(c.Heartbeat.Webhook()).URL
		default: // in the order of c.Webhooks
			to.address, to.chat = c.resolved(webhooks[0]).URL, webhooks[0].Chat
			webhooks = webhooks[1:]
		}
		all[to] = "the alarm channel " + channel.Name
	}
}

// withSecrets adds the files with URLs, whether the alarms are stored or from the configuration file.
func (s Snapshot) withSecrets(alarms config.Alarms) channels {
	c := channels{Alarms: alarms, files: map[string][]byte{}}
	stored := s.doc.Sections[config.AlarmsSection].Files
	for _, w := range append(slices.Clone(alarms.Webhooks), alarms.Heartbeat.Webhook()) {
		if w.URLFile == "" {
			continue
		}
		content, isStored := stored[filepath.Base(w.URLFile)]
		if !isStored {
			var err error
			if content, err = config.Read(w.URLFile); err != nil {
				content = []byte(w.URLFile) // an unknown URL equals no other one
			}
		}
		c.files[w.URLFile] = content
	}
	return c
}
