package alarm

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"kineshim/internal/netio/mdns"
	"kineshim/internal/netio/mss"
)

// dialer uses small segments, so that an alarm also passes an uplink that drops large packets.
var dialer = net.Dialer{Control: mss.Limit}

// maxResponse limits how much of a response is read, in bytes.
const maxResponse = 16 << 10

// request is what a service expects. body is sent as JSON unless it is nil.
type request struct {
	method, url string
	header      http.Header
	body        any
}

func (q request) build(ctx context.Context) (*http.Request, error) {
	header := http.Header{"User-Agent": {"kineshim"}}
	var body []byte
	if q.body != nil {
		var err error
		if body, err = json.Marshal(q.body); err != nil {
			return nil, err
		}
		header.Set("Content-Type", "application/json")
	}
	maps.Copy(header, q.header)
	r, err := http.NewRequestWithContext(ctx, q.method, q.url, bytes.NewReader(body))
	if err != nil {
		return nil, withoutURL(err)
	}
	r.Header = header
	return r, nil
}

// do sends the request and returns the response body. A redirect is an error: http.Client would
// repeat a POST as a GET, or end at a login page, and then report success.
func (w webhook) do(ctx context.Context, q request) ([]byte, error) {
	r, err := q.build(ctx)
	if err != nil {
		return nil, err
	}
	secure, err := trust(w.caFile)
	if err != nil {
		return nil, err
	}
	c := http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: secure, DisableKeepAlives: true, ForceAttemptHTTP2: true,
			DialContext: dialer.DialContext,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := c.Do(r)
	if err != nil {
		return nil, mdns.Explain(withoutURL(err))
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxResponse)) // the status code decides
	status := strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", http.StatusText(response.StatusCode)))
	switch response.StatusCode / 100 {
	case 2:
		return body, nil
	case 3:
		return nil, fmt.Errorf("%s redirects (%s): set the URL to the redirect's target", w.name(), status)
	}
	return nil, &deliveryError{
		summary: fmt.Sprintf("%s rejected the message: %s", w.name(), status), detail: string(body),
		retryAfter: retryAfter(response.Header, body, time.Now()),
	}
}

// retryAfter returns how long the service asks clients to wait, up to maxRetryAfter; 0 if it
// doesn't say.
func retryAfter(h http.Header, body []byte, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	seconds, err := strconv.ParseFloat(value, 64)
	if at, dateErr := http.ParseTime(value); dateErr == nil {
		if serverNow, err := http.ParseTime(h.Get("Date")); err == nil {
			now = serverNow // the local clock may be wrong
		}
		seconds = at.Sub(now).Seconds()
	} else if err != nil {
		var in struct {
			Discord  float64 `json:"retry_after"`
			MatrixMs float64 `json:"retry_after_ms"`
			Telegram struct {
				Seconds float64 `json:"retry_after"`
			} `json:"parameters"`
		}
		_ = json.Unmarshal(body, &in) // other bodies name no delay
		seconds = max(in.Discord, in.MatrixMs/1000, in.Telegram.Seconds)
	}
	if seconds > 0 {
		return time.Duration(min(seconds, maxRetryAfter.Seconds()) * float64(time.Second))
	}
	return 0
}

func basicAuth(user, password string) string {
	return base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
}

// withoutURL removes the URL from an error, because it may be a secret.
func withoutURL(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}

// urlSecrets returns the parts of a URL that may be secret: its path segments and query values.
func urlSecrets(u *url.URL) []string {
	return strings.FieldsFunc(u.Path+"/"+u.EscapedPath()+"/"+u.RawQuery, func(r rune) bool {
		return strings.ContainsRune("/&=", r)
	})
}
