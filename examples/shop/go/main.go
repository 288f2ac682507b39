// Shop takes orders, and writes exactly one invoice for each, whatever fails meanwhile.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/netresearch/go-cron"
	"insi.internal/insi"
)

var (
	db       = must(insi.Connect(tracing()...))
	invoices = db.Queue("invoices", insi.WithTopics("orders.new"), // each such event becomes a job
		insi.WithLease(30*time.Second), insi.WithMaxAttempts(5), insi.WithDead("invoices.dead"))
	reports = db.Queue("reports", insi.WithLease(30*time.Second)).Typed[report]()
	parser  = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.DowOrDom)
)

type report struct {
	Counter string `json:"counter"`
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer db.Close()
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "restock":
		fmt.Println(must(db.Counter("stock").Add(ctx, must(number(args[1])))), "in stock")
	case len(args) == 3 && args[0] == "order":
		order(ctx, args[1], args[2])
	case len(args) == 1 && args[0] == "serve":
		serve(ctx)
	default:
		log.Fatal("usage: shop restock AMOUNT | order ID QUANTITY | serve")
	}
}

func order(ctx context.Context, id, quantity string) {
	check(invoices.Create(ctx)) // the group gets only the events that follow
	_, err := db.Tx().Create("order:"+id, []byte(quantity)).Take("stock", must(number(quantity))).
		Publish("orders.new", map[string]string{"id": id}).Commit(ctx)
	switch {
	case errors.Is(err, insi.ErrInsufficient):
		fmt.Println("sold out")
		os.Exit(1)
	case errors.Is(err, insi.ErrConflict):
		fmt.Println("order", id, "exists")
		os.Exit(1)
	}
	check(err)
	fmt.Println("order", id, "accepted")
}

func serve(ctx context.Context) {
	config := must(db.Mirror(ctx, "cfg/"))
	fmt.Println("open")
	everyMinute := must(insi.Cron("* * * * *", "", parser.Parse))
	revenue := must(reports.Encode(report{Counter: "revenue"}))
	go func() { check(reports.Schedule(ctx, "report", everyMinute, revenue, insi.PushOptions{})) }()
	go func() {
		check(reports.Work(ctx, 1, func(ctx context.Context, job *insi.Job, wanted report) error {
			count, err := db.Counter(wanted.Counter).Get(ctx)
			if err == nil {
				fmt.Printf("%s: %d\n", wanted.Counter, count)
			}
			return err
		}))
	}()
	check(invoices.Work(ctx, 8, func(ctx context.Context, job *insi.Job) error {
		var placed struct{ ID string }
		if event, err := job.Event(); err != nil || event.Decode(&placed) != nil {
			return job.Fail(ctx, errors.New("not an order")) // another attempt would not help
		}
		order, err := db.Get(ctx, "order:"+placed.ID)
		setting, _ := config.Get("cfg/price")
		quantity, badQuantity := number(order.Text())
		price, badPrice := number(cmp.Or(setting.Text(), "10"))
		total := quantity * price
		job.Tx.Set("invoice:"+placed.ID, fmt.Append(nil, total)).Add("revenue", total)
		return cmp.Or(err, badQuantity, badPrice) // nil commits job.Tx with the ack
	}))
}

func number(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) }

func must[T any](value T, err error) T { check(err); return value }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
