// Package queue configures Asynq's Redis connection.
package queue

import (
	"cmp"
	"log"
	"os"
	"strconv"

	"github.com/hibiken/asynq"
)

// Redis parses REDIS_URL. REDIS_PASSWORD and REDIS_DB override its password and database.
func Redis() asynq.RedisClientOpt {
	parsed, err := asynq.ParseRedisURI(cmp.Or(os.Getenv("REDIS_URL"), "redis://redis:6379"))
	if err != nil {
		log.Fatal("REDIS_URL is not the address of a Redis")
	}
	redis := parsed.(asynq.RedisClientOpt)
	database, _ := strconv.Atoi(os.Getenv("REDIS_DB"))
	redis.DB = cmp.Or(database, redis.DB)
	redis.Password = cmp.Or(os.Getenv("REDIS_PASSWORD"), redis.Password)
	return redis
}
