package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/hibiken/asynq"
)

// run executes a command for a preDeploy, a scheduled job or `ops run`. It does not retry.
func run(words []string, tasks *asynq.Client) error {
	switch words[0] {
	case "migrate", "cleanup":
		return cmp.Or(tasks.Ping(), connect(""))
	case "connect":
		return connect(words[len(words)-1])
	}
	return fmt.Errorf("%s is none of: migrate, cleanup, connect HOST:PORT", words[0])
}

// connect opens a new connection, by default to the database.
func connect(address string) error {
	database := net.JoinHostPort(os.Getenv("DB_HOST"), os.Getenv("DB_PORT"))
	connection, err := net.DialTimeout("tcp", cmp.Or(address, database), 30*time.Second)
	if err != nil {
		return err
	}
	return connection.Close()
}
