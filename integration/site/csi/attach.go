package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
)

const (
	credentials = "/var/lib/rancher/k3s/server/tls/"
	attachments = "https://127.0.0.1:6443/apis/storage.k8s.io/v1/volumeattachments"
)

// attach does the job of Kubernetes' external-attacher for this node, until its watch ends.
func (d *driver) attach() error {
	admin, err := tls.LoadX509KeyPair(credentials+"client-admin.crt", credentials+"client-admin.key")
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(credentials + "server-ca.crt")
	if err != nil {
		return err
	}
	config := &tls.Config{Certificates: []tls.Certificate{admin}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config}}
	watch, err := client.Get(attachments + "?watch=true")
	if err != nil {
		return err
	}
	defer watch.Body.Close()
	for events := json.NewDecoder(watch.Body); ; {
		var e struct {
			Type   string
			Object struct {
				Metadata struct{ Name string }
				Spec     struct{ Attacher, NodeName string }
				Status   struct{ Attached bool }
			}
		}
		if err := events.Decode(&e); err != nil {
			return err
		}
		o := e.Object
		if e.Type != "DELETED" && o.Spec.Attacher == d.name && o.Spec.NodeName == d.node && !o.Status.Attached {
			if err := markAttached(client, o.Metadata.Name); err != nil {
				return err
			}
		}
	}
}

func markAttached(client *http.Client, name string) error {
	request, err := http.NewRequest(http.MethodPatch, attachments+"/"+name+"/status",
		strings.NewReader(`{"status": {"attached": true}}`))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/merge-patch+json")
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusNotFound {
		return fmt.Errorf("mark %s as attached: %s", name, response.Status)
	}
	return nil
}
