package insi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// wallClock is a variable so that the conformance suite can cross a change of daylight saving time.
var wallClock = time.Now

// Times are the times of a schedule. The schedules of Go's cron libraries have this method; [Cron]
// gives them a time zone.
type Times interface {
	// Next returns the first time that follows after, or the zero time if none does.
	Next(after time.Time) time.Time
}

// Cron returns the times of a cron expression of five fields, in a zone such as "Europe/Berlin", or
// in UTC if that is empty. parse comes from a cron library.
//
// A time that the clock skips comes at the moment of the jump, and one that occurs twice comes the
// first time. If the hour field is * or */n, the times simply follow the clock. These are the rules
// of the other libraries, whatever those of parse are, because Cron asks it only about UTC.
func Cron[T Times](expression, zone string, parse func(string) (T, error)) (Times, error) {
	words := strings.Fields(expression)
	if len(words) != 5 {
		return nil, fmt.Errorf("%w: the cron expression %q does not have five fields", ErrBadRequest, expression)
	}
	location, err := time.LoadLocation(zone)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRequest, err)
	}
	wall, err := parse(expression)
	if err != nil {
		return nil, fmt.Errorf("%w: the cron expression %q: %w", ErrBadRequest, expression, err)
	}
	if wall.Next(wallClock().UTC()).IsZero() {
		return nil, fmt.Errorf("%w: the cron expression %q has no time", ErrBadRequest, expression)
	}
	followsClock := words[1] == "*" || strings.HasPrefix(words[1], "*/") && !strings.Contains(words[1], ",")
	return zonedTimes{wall, location, followsClock}, nil
}

type zonedTimes struct {
	wall         Times // readings of a clock, as if they were UTC
	zone         *time.Location
	followsClock bool
}

// Next walks through the periods in which the zone has one offset.
func (z zonedTimes) Next(after time.Time) time.Time {
	at := after.In(z.zone)
	seen := reading(at)
	if start, _ := at.ZoneBounds(); !z.followsClock && !start.IsZero() {
		if before := reading(start.Add(-1)); before.After(seen) { // the clock repeats an hour
			seen = before
		}
	}
	for next := z.wall.Next(seen); !next.IsZero(); {
		due := at.Add(max(next.Sub(reading(at)), 0))
		_, end := at.ZoneBounds()
		if !end.IsZero() && !end.After(at) { // ZoneBounds ends a leap year a day early
			end = at.Add(time.Hour)
		}
		if end.IsZero() || due.Before(end) {
			return due
		}
		if at = end; z.followsClock {
			next = z.wall.Next(reading(at).Add(-1))
		}
	}
	return time.Time{}
}

// reading returns what the clock of its zone shows at t, as a time in UTC.
func reading(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// Schedule pushes value once for each of the times, however many programs call it with this name.
// After an outage it makes up only the latest missed time, and a new schedule none.
//
// The value "<queue>/schedule/<name>" has the last time that was pushed, and changes in one
// transaction with the push. Schedule goes by the clock of this machine. It ends as [Queue.Work]
// does, and after the last time.
func (q *Queue) Schedule(ctx context.Context, name string, times Times, value []byte, options PushOptions) error {
	if name == "" || times == nil {
		return fmt.Errorf("%w: Schedule needs a name and times", ErrBadRequest)
	}
	if err := options.check(); err != nil { // the first push may be months away
		return err
	}
	var next time.Time // zero while it is not known
	return q.client.repeat(ctx, "a schedule", name, func(ctx context.Context) (_ time.Duration, err error) {
		if next.IsZero() || !wallClock().Before(next) {
			next, err = q.pushIfDue(ctx, q.name+"/schedule/"+name, times, value, options)
			if errors.Is(err, ErrConflict) { // another program was faster
				return firstPause, nil
			} else if err != nil {
				return 0, err
			}
		}
		return min(next.Sub(wallClock()), time.Second), nil // timers miss a suspend, or a new date
	})
}

// pushIfDue claims the latest time that has come, and returns the one after it.
func (q *Queue) pushIfDue(ctx context.Context, key string, times Times, value []byte, options PushOptions) (next time.Time, err error) {
	last, ms, err := q.client.readClaim(ctx, key)
	if err != nil {
		return next, err
	}
	claimed, now, tx := time.UnixMilli(ms).UTC(), wallClock().UTC(), q.client.Tx().Check(last)
	if !last.Exists() {
		claimed = now.Truncate(time.Millisecond)
	} else if due := latest(times, claimed, now); !due.IsZero() {
		claimed = due.Add(time.Millisecond - 1).Truncate(time.Millisecond) // or due would come again
		tx.PushWith(q, value, options)
	}
	if !last.Exists() || claimed.UnixMilli() > ms {
		if _, err := tx.Set(key, strconv.AppendInt(nil, claimed.UnixMilli(), 10)).Commit(ctx); err != nil {
			return next, err
		}
	}
	if next = times.Next(claimed); next.IsZero() {
		return next, errFinished
	} else if !next.After(claimed) {
		return next, fmt.Errorf("%w: the time that follows %v is %v", ErrBadRequest, claimed, next)
	}
	return next, nil
}

// latest returns the last of the times that follows claimed and not now, or the zero time. It
// searches ever further back, because a long outage has many.
func latest(times Times, claimed, now time.Time) (due time.Time) {
	for from, span := now, time.Second; due.IsZero() && from.After(claimed) && span > 0; span *= 2 {
		if from = now.Add(-span); from.Before(claimed) {
			from = claimed
		}
		for t := times.Next(from); t.After(from) && t.After(due) && !t.After(now); t = times.Next(t) {
			due = t
		}
	}
	return due
}
