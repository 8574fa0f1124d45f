package alarm

import (
	"cmp"
	"errors"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"time"
)

// deliveryError is a failed delivery with more to say than a plain error.
type deliveryError struct {
	// summary appears in the status, and goes to the other members.
	summary string
	// detail is a response body or a command's output. It may quote a secret in a form that redact
	// doesn't recognize, so it appears only in the log and in the result of a test.
	detail string
	// retryAfter is the minimum delay before the next attempt.
	retryAfter time.Duration
}

func (e *deliveryError) Error() string {
	if e.detail == "" {
		return e.summary
	}
	return e.summary + ": " + e.detail
}

// LogValue labels the detail as output, which shimctl report leaves out.
func (e *deliveryError) LogValue() slog.Value {
	if e.detail == "" {
		return slog.StringValue(e.summary)
	}
	return slog.StringValue(e.summary + "; output=" + e.detail)
}

// asDeliveryError returns the deliveryError in err, or one with err's text as its summary.
func asDeliveryError(err error) deliveryError {
	if e, ok := errors.AsType[*deliveryError](err); ok {
		return *e
	}
	return deliveryError{summary: err.Error()}
}

// minSecret is the length from which a string is redacted. Shorter ones, such as the "api" in a
// path, also occur in ordinary words.
const minSecret = 6

// redact removes the secrets from an error, because servers quote requests in their responses.
func redact(err error, secrets []string) error {
	if err == nil {
		return nil
	}
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) }) // one may contain another
	var pairs []string
	for _, s := range secrets {
		if len(s) >= minSecret {
			pairs = append(pairs, s, "***", url.QueryEscape(s), "***")
		}
	}
	r, e := strings.NewReplacer(pairs...), asDeliveryError(err)
	e.summary, e.detail = line(r.Replace(e.summary)), line(r.Replace(e.detail))
	return &e
}
