package insi_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"insi.internal/insi"
)

// An order takes from the stock and asks for an invoice, all at once. A worker writes the invoice
// exactly once.
func Example() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	body := []byte("1 apple")
	price := func(*insi.Job) []byte { stop(); return []byte("30") } // one job is enough here

	db, err := insi.Connect()
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	if err := db.Counter("stock").Set(ctx, 1); err != nil {
		log.Fatal(err)
	}

	_, err = db.Tx().Create("order:9", body).Take("stock", 1).Push("invoices", []byte("9")).Commit(ctx)
	if errors.Is(err, insi.ErrInsufficient) {
		fmt.Println("sold out")
	}
	err = db.Queue("invoices").Work(ctx, 8, func(ctx context.Context, job *insi.Job) error {
		job.Tx.Set("invoice:"+job.Text(), price(job)) // ctx ends when the lease is lost
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}

	invoice, err := db.Get(context.Background(), "invoice:9")
	fmt.Println(invoice.Text(), err)
	// Output: 30 <nil>
}

func ExampleError() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()

	_, err := db.Tx().Set("seat:4", []byte("ada")).Take("seats", 1).Commit(ctx)
	if refusal, ok := errors.AsType[*insi.Error](err); ok {
		fmt.Println(refusal.Call, refusal.Path, errors.Is(err, insi.ErrInsufficient), errors.Is(err, insi.ErrConflict))
	}
	// Output: 1 /atomic/add true true
}

func ExampleClient_List() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()
	must(db.Tx().Set("user:ada", []byte("London")).Set("user:bob", []byte("Paris")).Commit(ctx))

	for entry, err := range db.List(ctx, "user:", insi.ListOptions{}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(entry.Key, entry.Text())
	}
	// Output:
	// user:ada London
	// user:bob Paris
}

func ExampleClient_Update() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()

	entry, err := db.Update(ctx, "cart", func(old insi.Entry) ([]byte, error) {
		return append(old.Value, "apple;"...), nil
	})
	fmt.Println(entry.Text(), err)
	// Output: apple; <nil>
}

func ExampleClient_Lock() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()

	lock, err := db.Lock(ctx, "report", insi.LockOptions{TTL: 10 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Release()
	_, err = db.Tx().Holds(lock).Set("report", []byte("all is well")).Commit(lock.Context())
	fmt.Println(err, lock.Release()) // ErrLockLost if others may have held it meanwhile
	// Output: <nil> <nil>
}

func ExampleClient_Subscribe() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()

	events := db.Subscribe(ctx, "orders.*", "")
	must(db.Publish(ctx, "orders.new", map[string]int{"id": 9}))
	for event, err := range events {
		if err != nil {
			log.Fatal(err)
		}
		if event.Gap == nil {
			fmt.Printf("%s %s\n", event.Topic, event.Data)
			break
		}
	}
	// Output: orders.new {"id":9}
}

func ExampleClient_Mirror() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()

	config, err := db.Mirror(ctx, "cfg/")
	if err != nil {
		log.Fatal(err)
	}
	changed := config.Changed()
	must(db.Set(ctx, "cfg/color", []byte("green")))
	<-changed
	color, ok := config.Get("cfg/color")
	fmt.Println(color.Text(), ok)
	// Output: green true
}

func ExampleBlobs() {
	ctx, db := context.Background(), must(insi.Connect())
	defer db.Close()
	must(db.Blobs().Put(ctx, "hi.txt", strings.NewReader("Hello"), insi.PutOptions{ContentType: "text/plain"}))

	blob, err := db.Blobs().Get(ctx, "hi.txt")
	if err != nil {
		log.Fatal(err)
	}
	defer blob.Close()
	fmt.Println(blob.Size, blob.ContentType)
	if _, err := io.Copy(os.Stdout, blob); err != nil {
		log.Fatal(err)
	}
	// Output:
	// 5 text/plain
	// Hello
}
