// The benchmark adds this file to the sample's api. It makes a pod start as slowly as honeyDue's.
package main

import (
	"context"
	"log"
	"net/http"
	"time"

	"github.com/redis/go-redis/v9"

	"honeydue.example/app/internal/queue"
)

const (
	// A pod that has this delay is ready at the probe that comes 30 s after its creation.
	migration = 25 * time.Second
	// The case is in Redis, so that changing it needs no deploy, and applies to a rollback too.
	caseKey = "bench:case"
	lockKey = "bench:migration-lock"
)

func init() {
	ctx := context.Background()
	client := queue.Redis().MakeRedisClient().(redis.UniversalClient)

	// POST /bench?case=under+a+lock chooses how all later pods will start.
	http.HandleFunc("POST /bench", func(w http.ResponseWriter, r *http.Request) {
		if err := client.Set(ctx, caseKey, r.FormValue("case"), 0).Err(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})

	chosen, err := client.Get(ctx, caseKey).Result()
	for err != nil && err != redis.Nil {
		log.Println("waiting for Redis:", err)
		time.Sleep(100 * time.Millisecond)
		chosen, err = client.Get(ctx, caseKey).Result()
	}
	switch chosen {
	case "needs 30 s":
		time.Sleep(migration)
	case "under a lock":
		// The lock expires when the migration ends, so a killed pod cannot keep it.
		for !client.SetNX(ctx, lockKey, "held", migration).Val() {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(migration)
	}
}
