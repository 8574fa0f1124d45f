package envelope

import "strings"

const (
	prefix         = "age-secret-key-"
	alphabet       = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
	checksumDigits = 6
	secretBytes    = 32
)

// decodeIdentity returns the secret of a valid identity.
func decodeIdentity(identity string) []byte {
	digits := strings.TrimPrefix(strings.ToLower(identity), prefix+"1")
	secret := make([]byte, secretBytes)
	for bit := range 8 * len(secret) {
		digit := byte(strings.IndexByte(alphabet, digits[bit/5]))
		secret[bit/8] |= digit >> (4 - bit%5) & 1 << (7 - bit%8)
	}
	return secret
}

// encodeIdentity returns an X25519 secret as an age identity, in Bech32 (BIP 173). The age package
// only accepts secrets in that form, and verifies the checksum.
func encodeIdentity(secret []byte) string {
	digits := make([]byte, (8*len(secret)+4)/5)
	for bit := range 8 * len(secret) {
		digits[bit/5] |= secret[bit/8] >> (7 - bit%8) & 1 << (4 - bit%5)
	}
	sum := uint32(1)
	add := func(digit byte) {
		overflow := sum >> 25
		sum = sum&0x1ffffff<<5 ^ uint32(digit)
		for i, generator := range [...]uint32{0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3} {
			sum ^= generator * (overflow >> i & 1)
		}
	}
	for _, c := range []byte(prefix) {
		add(c >> 5)
	}
	add(0)
	for _, c := range []byte(prefix) {
		add(c & 31)
	}
	for _, digit := range append(digits, make([]byte, checksumDigits)...) {
		add(digit)
	}
	for i := checksumDigits - 1; i >= 0; i-- {
		digits = append(digits, byte((sum^1)>>(5*i)&31))
	}
	for i, digit := range digits {
		digits[i] = alphabet[digit]
	}
	return strings.ToUpper(prefix + "1" + string(digits))
}
