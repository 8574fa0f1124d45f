package config

import (
	"fmt"
	"maps"
	"slices"
)

// File is a file that the configuration names.
type File struct {
	Key, Path string
	// Program means that the service runs the file instead of reading it.
	Program bool
}

// Files returns all files that the node reads or runs.
func (n *Node) Files() []File {
	all := []File{
		{Key: "client_tls.cert_file", Path: n.ClientTLS.CertFile},
		{Key: "client_tls.key_file", Path: n.ClientTLS.KeyFile},
		{Key: "client_tls.trusted_ca_file", Path: n.ClientTLS.TrustedCAFile},
		{Key: "apiserver.ca_file", Path: n.APIServer.CAFile},
		{Key: "apiserver.cert_file", Path: n.APIServer.CertFile},
		{Key: "apiserver.key_file", Path: n.APIServer.KeyFile},
		{Key: "applications.cert_file", Path: n.Applications.CertFile},
		{Key: "applications.key_file", Path: n.Applications.KeyFile},
	}
	for i, d := range n.Applications.Databases {
		all = append(all, File{Key: fmt.Sprintf("applications.databases.%d.password_file", i), Path: d.PasswordFile})
	}
	all = append(all, commonFiles(n.Page, n.Alarms)...)
	all = slices.Concat(all, n.Workloads.files(), n.BackupFiles())
	for i, v := range n.VIPs {
		if len(v.Hook) > 0 {
			all = append(all, File{Key: fmt.Sprintf("vips.%d.hook", i), Path: v.Hook[0], Program: true})
		}
	}
	return slices.DeleteFunc(all, File.unset)
}

// Files returns all files that the witness reads or runs.
func (w *Witness) Files() []File { return slices.DeleteFunc(commonFiles(w.Page, w.Alarms), File.unset) }

func (f File) unset() bool { return f.Path == "" }

func commonFiles(p Page, a Alarms) []File {
	all := []File{
		{Key: "page.password_file", Path: p.PasswordFile},
		{Key: "page.cert_file", Path: p.CertFile},
		{Key: "page.key_file", Path: p.KeyFile},
	}
	files := a.Files()
	for _, key := range slices.Sorted(maps.Keys(files)) {
		all = append(all, File{Key: key, Path: files[key]})
	}
	if len(a.Command) > 0 {
		all = append(all, File{Key: "alarms.command", Path: a.Command[0], Program: true})
	}
	return all
}
