// Command main uses the client that oapi-codegen has put beside it, and prints what it gets.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func authorize(_ context.Context, request *http.Request) error {
	request.Header.Set("Authorization", "Bearer "+os.Getenv("INSI_API_KEY"))
	return nil
}

func main() {
	ctx := context.Background()
	db := must(NewClientWithResponses(os.Getenv("INSI_URL"), WithRequestEditorFn(authorize)))

	must(db.SetValueWithResponse(ctx, nil, SetRequest{Key: "a", Value: "one"}))
	fmt.Println(must(db.GetValueWithResponse(ctx, &GetValueParams{Key: "a"})).JSON200.Data)

	var call Call
	if err := call.FromSetCall(SetCall{Call: "/set", Key: "b", Value: "two"}); err != nil {
		log.Fatal(err)
	}
	must(db.TransactWithResponse(ctx, nil, TransactionRequest{Do: []Call{call}}))

	keys := BatchGetRequest{Keys: []Key{"b", "missing"}}
	found := must(db.GetValuesWithResponse(ctx, nil, keys)).JSON200.Data
	fmt.Println(*found[0].Data, found[1] == nil)
	fmt.Println(must(db.GetValueWithResponse(ctx, &GetValueParams{Key: "missing"})).StatusCode())
}
