package words

import "kineshim/internal/health/healthcode"

var addressesWords = table{
	entries:   addressesEntries,
	sentences: []sentence{},
}

var addressesEntries = entries{
	healthcode.AddressNotHeld: {
		Meaning: "The primary serves without a virtual address, so the clients of that address can't connect.",
		Remedy:  "See [the address's status messages](../set-up/address.md#status-messages).",
	},
	healthcode.AddressTrouble: {
		Meaning: "A server can't hold a virtual address or gets no answer from it, another host claims it, " +
			"or its hook fails.",
		Remedy: "See [the address's status messages](../set-up/address.md#status-messages).",
	},
	healthcode.ListenAddressAbsent: {
		Meaning: "A member lacks an address on which it should listen. It serves on its other addresses.",
		Remedy: "Check that interface's cable and settings; no restart is needed. If the machine has a new address, " +
			"[configure it](../operate/maintenance.md#change-ip-addresses).",
	},
}
