package main

import (
	"context"
	"log"
	"log/slog"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"
	"insi.internal/insi"
)

// fatalWriter ends the program with what is written to it.
type fatalWriter struct{}

func (fatalWriter) Write(line []byte) (int, error) {
	log.Fatalf("%s", line)
	return len(line), nil
}

func connectINSI(endpoints []string, followLeader bool) system {
	// A worker logs a failed ack and continues. End the run, so that the job does not count.
	logger := slog.New(slog.NewTextHandler(fatalWriter{}, nil))
	db := must(insi.Connect(insi.WithEndpoints(endpoints...), insi.WithFollowLeader(followLeader), insi.WithLogger(logger)))
	if followLeader && len(endpoints) > 1 {
		// A client looks for the leader after 2 s and 20 calls, and then needs a few round trips.
		time.Sleep(2 * time.Second)
		together(20, func(int) {
			for range 5 {
				must(db.Set(ctx, "warm-up", nil))
			}
		})
	}
	return system{
		get: func(key string) ([]byte, error) {
			entry, err := db.Get(ctx, key)
			return entry.Value, err
		},
		staleGet: func(key string) ([]byte, error) {
			entry, err := db.Stale().Get(ctx, key)
			return entry.Value, err
		},
		set: func(key string, value []byte) error { _, err := db.Set(ctx, key, value); return err },
		cacheSet: func(key string, value []byte) error {
			_, err := db.Cache().Set(ctx, key, value, time.Hour)
			return err
		},
		add: func(key string) error { _, err := db.Counter(key).Add(ctx, 1); return err },
		work: func(concurrency int, done func([]byte)) func([]byte) error {
			queue := db.Queue("jobs", insi.WithLease(30*time.Second))
			go func() {
				check(queue.Work(ctx, concurrency, func(ctx context.Context, job *insi.Job) error {
					// The context ends when the ack has committed. Any other outcome ends the run.
					context.AfterFunc(ctx, func() { done(job.Value) })
					return nil
				}))
			}()
			return func(value []byte) error { _, err := queue.Push(ctx, value); return err }
		},
	}
}

// Each caller gets a connection, so that all waiting SETs share one sync.
func connectRedis(endpoints []string) system {
	db := redis.NewClient(&redis.Options{Addr: endpoints[0], PoolSize: 1024})
	return system{
		get: func(key string) ([]byte, error) { return db.Get(ctx, key).Bytes() },
		set: func(key string, value []byte) error { return db.Set(ctx, key, value, 0).Err() },
	}
}

// Reads of etcd are linearizable by default, as those of INSI are.
func connectEtcd(endpoints []string) system {
	db := must(etcd.New(etcd.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second}))
	return system{
		get: func(key string) ([]byte, error) {
			found, err := db.Get(ctx, key)
			if err != nil || len(found.Kvs) == 0 {
				return nil, err
			}
			return found.Kvs[0].Value, nil
		},
		set: func(key string, value []byte) error { _, err := db.Put(ctx, key, string(value)); return err },
	}
}

// create retries, because a new cluster of NATS is healthy before it can place three replicas.
func create[C, T any](call func(context.Context, C) (T, error), config C) T {
	for end := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if result, err := call(ctx, config); err == nil || time.Now().After(end) {
			return must(result, err)
		}
	}
}

// Any replica of NATS answers a read, so it may be stale.
func connectNATS(endpoints []string) system {
	js := must(jetstream.New(must(nats.Connect(strings.Join(endpoints, ","), nats.DontRandomize()))))
	bucket := create(js.CreateKeyValue, jetstream.KeyValueConfig{Bucket: "values", Replicas: 3})
	get := func(key string) ([]byte, error) {
		entry, err := bucket.Get(ctx, key)
		if err != nil {
			return nil, err
		}
		return entry.Value(), nil
	}
	return system{
		get:      get,
		staleGet: get,
		set:      func(key string, value []byte) error { _, err := bucket.Put(ctx, key, value); return err },
		work: func(_ int, done func([]byte)) func([]byte) error {
			stream := create(js.CreateOrUpdateStream, jetstream.StreamConfig{Name: "jobs", Replicas: 3,
				Retention: jetstream.WorkQueuePolicy})
			consumer := create(stream.CreateOrUpdateConsumer, jetstream.ConsumerConfig{Durable: "worker",
				AckPolicy: jetstream.AckExplicitPolicy})
			must(consumer.Consume(func(job jetstream.Msg) {
				go func() { // Consume calls this for one job after the other
					check(job.DoubleAck(ctx))
					done(job.Data())
				}()
			}))
			retries := jetstream.WithRetryAttempts(16) // a new stream may not respond yet
			return func(value []byte) error { _, err := js.Publish(ctx, "jobs", value, retries); return err }
		},
	}
}
