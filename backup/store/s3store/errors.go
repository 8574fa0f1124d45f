package s3store

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"kineshim/backup/store"
	"kineshim/internal/netio/mdns"
)

// explain names the operation and adds a remedy. It returns nil for nil.
func (s *Store) explain(ctx context.Context, operation string, err error) error {
	if err == nil {
		return nil
	}
	var response minio.ErrorResponse
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case errors.As(err, &response):
		// Some services quote the key in their message.
		text := fmt.Sprintf("%s: %s", response.Code, strings.Join(strings.Fields(err.Error()), " "))
		for _, secret := range []string{s.keys.token, s.keys.secret, s.keys.access} {
			if secret != "" {
				text = strings.ReplaceAll(text, secret, "[redacted]")
			}
		}
		err = fmt.Errorf("%s (%s)", s.remedy(response), text)
		if isPermanent(response) {
			err = store.Permanent(err)
		}
	case errors.As(err, new(x509.UnknownAuthorityError)):
		err = fmt.Errorf("%w: if the server has a private CA or a self-signed certificate, set backup.ca_file", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		err = fmt.Errorf("%w: the endpoint has no TLS, so its URL starts with http://", err)
	}
	return fmt.Errorf("%s: %w", operation, mdns.Explain(err))
}

// isPermanent leaves out 404, with which a reverse proxy may respond while the service restarts.
func isPermanent(r minio.ErrorResponse) bool {
	switch r.StatusCode {
	case http.StatusNotFound, http.StatusRequestTimeout, http.StatusConflict, http.StatusTooManyRequests:
		return false
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return true
	}

	wasInterrupted := r.Code == "RequestTimeout" || r.Code == "IncompleteBody"
	return r.StatusCode/100 == 4 && !wasInterrupted
}

func (s *Store) remedy(r minio.ErrorResponse) string {
	if slices.Contains(hostRequiredCodes, r.Code) {
		return "the service needs the bucket in the host name: give its domain name as the endpoint, " +
			"and don't set backup.path_style"
	}

	switch r.Code {
	case "InvalidAccessKeyId":
		return "the service doesn't know the access key: check the credentials file and the endpoint"
	case "SignatureDoesNotMatch":
		return "the secret key is probably wrong: check the credentials file"
	case "ExpiredToken":
		return "the credentials have expired: use a permanent access key"
	case "AccessDenied":
		return "access is denied: check the keys, and that they may list, read, write and delete in bucket " + s.bucket
	case "NoSuchBucket":
		return fmt.Sprintf("bucket %s doesn't exist: create it, or check its name and the endpoint", s.bucket)
	case "RequestTimeTooSkewed":
		return "this machine's clock differs too much from the service's: synchronize both with NTP"
	case "AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect":
		if r.Region != "" {
			return "the bucket is in another region: set backup.region to " + r.Region
		}
		return "check backup.region and the endpoint"
	case "XAmzContentSHA256Mismatch":
		return "the service rejects the upload's checksum: try the other value of backup.signed_payload"
	case "NotImplemented":
		if s.versions {
			return "the service may not support versions"
		}
		return "the service doesn't support the request: try setting backup.region or backup.signed_payload"
	}
	return fmt.Sprintf("the service responded with HTTP status %d", r.StatusCode)
}
