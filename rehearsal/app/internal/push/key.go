// Package push stands for honeyDue's push notifications, which need Apple's key as a file.
package push

import (
	"log"
	"os"
)

// RequireKey exits if APNS_AUTH_KEY_PATH is set, but that file cannot be read.
func RequireKey() {
	if path := os.Getenv("APNS_AUTH_KEY_PATH"); path != "" {
		if _, err := os.ReadFile(path); err != nil {
			log.Fatal("cannot read the APNs key: ", err)
		}
	}
}
