package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

var errNotFound = errors.New("not found")

// api is a client of the local API server, with the administrator's rights.
type api struct {
	client http.Client
	url    string
}

func (s *server) newAPI() (*api, error) {
	admin, err := tls.LoadX509KeyPair(s.path("tls/client-admin.crt"), s.path("tls/client-admin.key"))
	if err != nil {
		return nil, err
	}
	ca, err := os.ReadFile(s.path("tls/server-ca.crt"))
	config := &tls.Config{Certificates: []tls.Certificate{admin}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: config}}
	return &api{client, "https://127.0.0.1:" + s.config.port()}, err
}

// do sends a request with a JSON body, and decodes the response into result unless that is nil.
func (a *api) do(ctx context.Context, method, path string, body, result any) error {
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, a.url+path, &encoded)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := a.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusNotFound:
		return errNotFound
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s: %.200s", method, path, response.Status, text)
	case err != nil || result == nil:
		return err
	}
	return json.Unmarshal(text, result)
}
