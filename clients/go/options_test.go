package insi_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"insi.internal/insi"
)

func TestEachChangeOfTheMembersHasItsCall(t *testing.T) {
	t.Parallel()
	sent := make(chan string, 1)
	admin := fakeNode(t, func(_ int32, w http.ResponseWriter, r *http.Request) {
		_, call, _ := strings.Cut(r.URL.Path, "/admin/")
		sent <- call + " " + strings.TrimSpace(string(must(io.ReadAll(r.Body))))
		io.WriteString(w, "{}")
	}).Admin()
	wantErr(t, admin.Join(t.Context(), "a", "db3:2222"))
	joined := <-sent
	for _, part := range []string{"cluster/join ", `"id":"a"`, `"raft_address":"db3:2222"`} {
		wantText(t, joined, part)
	}
	wantErr(t, admin.Transfer(t.Context(), "b"))
	want(t, <-sent, `cluster/transfer {"id":"b"}`)
	wantErr(t, admin.Remove(t.Context(), "c"))
	want(t, <-sent, `cluster/remove {"id":"c"}`)
}

func TestFromEnvOverridesOnlyTheOptionsBeforeIt(t *testing.T) {
	t.Parallel()
	unknown := insi.WithToken("insi_unknown")
	_, err := connect(t, insi.WithEndpoints(endpoint+"/nowhere"), unknown, insi.FromEnv()).Publish(t.Context(), "env", 1)
	wantErr(t, err)
	_, err = connect(t, insi.FromEnv(), unknown).Publish(t.Context(), "env", 1)
	wantErr(t, err, insi.ErrAuthenticationFailed)
}
