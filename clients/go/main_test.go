package insi_test

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"insi.internal/insi"
)

// The tests need one node with TLS, so they use HTTP/2. tests/clients/test_go.py starts it. What
// holds for the libraries of all languages is tested in tests/clients/conformance.
var (
	endpoint = os.Getenv("INSI_TEST_ENDPOINT")
	caFile   = os.Getenv("INSI_TEST_CA")
	root     *insi.Client
)

func TestMain(m *testing.M) {
	if endpoint == "" {
		log.Fatal("these tests need a node: run make test-clients-go")
	}
	// The examples connect as programs do.
	os.Setenv("INSI_ENDPOINT", endpoint)
	os.Setenv("SSL_CERT_FILE", caFile)
	root = must(insi.Connect(insi.WithToken(os.Getenv("INSI_TEST_ROOT"))))
	defer root.Close()
	os.Setenv("INSI_API_KEY", newKey().Key)
	m.Run()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newKey() insi.APIKey {
	return must(root.Admin().CreateKey(context.Background(), "go", insi.KeyOptions{}))
}

// connect returns a client with an empty scope.
func connect(t *testing.T, options ...insi.Option) *insi.Client {
	db := must(insi.Connect(append([]insi.Option{insi.WithCA(caFile), insi.WithToken(newKey().Key)}, options...)...))
	t.Cleanup(func() { db.Close() })
	return db
}

// wantErr fails unless err matches all targets. Without a target, it must be nil.
func wantErr(t *testing.T, err error, targets ...error) {
	t.Helper()
	if len(targets) == 0 && err != nil {
		t.Fatal(err)
	}
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("got the error %v, want %v", err, target)
		}
	}
}

func want[T comparable](t *testing.T, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Fatalf("got %+v, want %+v", got, wanted)
	}
}

func wantText(t *testing.T, got, part string) {
	t.Helper()
	if !strings.Contains(got, part) {
		t.Fatalf("got %q, want %q in it", got, part)
	}
}

func eventually(t *testing.T, what func() string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal(what())
		}
	}
}
