package main

import (
	"encoding/json"
	"errors"
	"os"
	"testing"
	"time"

	"insi.internal/insi"
)

// This test of the library is here because it needs a cron library, and the library's module has
// no dependencies.
func TestSharedSchedules(t *testing.T) {
	var cases struct {
		Times, Refused []struct {
			Name, Cron, TZ string
			After          time.Time
			Next           []time.Time
		}
	}
	data, err := os.ReadFile("../../cases/schedules.json")
	if err = errors.Join(err, json.Unmarshal(data, &cases)); err != nil || len(cases.Times) == 0 {
		t.Fatal("cannot read the cases:", err)
	}
	for _, c := range cases.Times {
		times, err := insi.Cron(c.Cron, c.TZ, parseCron)
		if err != nil {
			t.Fatalf("%s: %v", c.Name, err)
		}
		for i, at := 0, c.After; i < len(c.Next); i++ {
			if at = times.Next(at); !at.Equal(c.Next[i]) {
				t.Errorf("%s: got %v, want %v", c.Name, at, c.Next[i])
			}
		}
	}
	for _, c := range cases.Refused {
		if _, err := insi.Cron(c.Cron, c.TZ, parseCron); !errors.Is(err, insi.ErrBadRequest) {
			t.Errorf("%q in %q: got the error %v", c.Cron, c.TZ, err)
		}
	}
}
