package members

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"kineshim/internal/health"
)

const (
	// noDigest is what a caller sends while it has no report.
	noDigest = "none"
	// maxDigestBytes keeps another member's digest from overflowing the next request.
	maxDigestBytes = 64
)

// reportAnswer answers a caller that has sent a digest. Members of different versions exchange it, so
// fields may only be added.
type reportAnswer struct {
	// Digest identifies Report, which is left out if the caller has it.
	Digest string `json:"digest"`
	// Report has each age subtracted from Horizon, which exceeds them all. So the mere passing of time
	// changes only Horizon. An age of zero stays zero.
	Report  json.RawMessage `json:"report,omitempty"`
	Horizon time.Duration   `json:"horizon"`
}

// EncodeReport returns the report of the member self, for a caller that has the one with the digest known.
func EncodeReport(r health.Report, self, known string) []byte {
	var answer reportAnswer
	for _, c := range r {
		if c.Observer == self {
			answer.Horizon = max(answer.Horizon, c.Age+1)
		}
	}

	encoded := subtractAges(answer.Horizon, r).Encode(self)
	sum := sha256.Sum256(encoded)
	answer.Digest = base64.RawStdEncoding.EncodeToString(sum[:])
	if answer.Digest != known {
		answer.Report = encoded
	}

	b, _ := json.Marshal(answer) // it can't fail: Report is valid JSON, or empty
	return b
}

// subtractAges subtracts all ages but zero from horizon. It is its own inverse.
func subtractAges(horizon time.Duration, r health.Report) health.Report {
	r = slices.Clone(r)
	for i := range r {
		if r[i].Age != 0 {
			r[i].Age = horizon - r[i].Age
		}
	}
	return r
}

// knownReport is the last reportAnswer.Report of another member. The zero value is none.
type knownReport struct {
	digest string
	report health.Report
}

// query returns what to send, for the member's EncodeReport.
func (k knownReport) query() string {
	if k.digest == "" {
		return noDigest
	}
	return k.digest
}

// decode returns the report that the answer to k's query stands for, and what is known after it.
func (k knownReport) decode(b []byte) (health.Report, knownReport, error) {
	var answer reportAnswer
	if err := json.Unmarshal(b, &answer); err != nil {
		return nil, knownReport{}, err
	}

	switch {
	case answer.Digest == "" || len(answer.Digest) > maxDigestBytes:
		return nil, knownReport{}, fmt.Errorf("the report's digest has %d bytes", len(answer.Digest))
	case answer.Report != nil:
		r, err := health.Decode(answer.Report)
		if err != nil {
			return nil, knownReport{}, err
		}
		k = knownReport{answer.Digest, r}
	case answer.Digest != k.digest:
		return nil, knownReport{}, errors.New("the answer refers to an unknown report")
	}
	return subtractAges(answer.Horizon, k.report), k, nil
}
