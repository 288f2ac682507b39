package main

import "insi.internal/insi"

func (r request) batch(batch *insi.JobBatch, op string) (any, error) {
	switch op {
	case "begin":
		return nil, batch.Begin(r.ctx, kept[queue](r.Then).Queue, r.beginOptions())
	case "push":
		return batch.Push(r.ctx, kept[queue](r.Queue).Queue, r.Value, r.pushOptions())
	case "push_many":
		return batch.PushMany(r.ctx, kept[queue](r.Queue).Queue, r.parts, r.pushOptions())
	case "seal":
		return nil, batch.Seal(r.ctx)
	case "cancel":
		return nil, batch.Cancel(r.ctx)
	case "try_cancel":
		cancelled, _, err := batch.TryCancel(r.ctx)
		return cancelled, err
	case "delete":
		return nil, batch.Delete(r.ctx)
	case "progress":
		progress, err := batch.Progress(r.ctx)
		return found(showProgress(progress), nil, err)
	case "parts":
		return collect(batch.Parts(r.ctx), func(part insi.BatchPart) any {
			return object{"queue": part.Queue, "id": part.ID}
		})
	case "failures":
		return collect(batch.Failures(r.ctx), func(part insi.BatchFailure) any {
			return object{"id": part.ID, "value": value(part.Value), "preview": value(part.Preview),
				"size": part.Size, "error": part.Error}
		})
	}
	return unknown(op)
}

func addBatchCall(tx *insi.Tx, c arguments) {
	switch batch := kept[*insi.JobBatch](c.Batch); c.Op {
	case "batch_begin":
		tx.BatchBegin(batch, kept[queue](c.Then).Queue, c.beginOptions())
	case "batch_push":
		tx.BatchPush(batch, kept[queue](c.Queue).Queue, c.Value, c.pushOptions())
	case "batch_push_many":
		tx.BatchPushMany(batch, kept[queue](c.Queue).Queue, c.parts, c.pushOptions())
	case "batch_seal":
		tx.BatchSeal(batch)
	case "batch_cancel":
		tx.BatchCancel(batch)
	case "batch_delete":
		tx.BatchDelete(batch)
	default:
		unknown(c.Op)
	}
}

func (a arguments) parts(yield func([]byte) bool) {
	for _, part := range a.Parts {
		if !yield(part) {
			return
		}
	}
}

func (a arguments) beginOptions() insi.BeginOptions {
	return insi.BeginOptions{Always: a.Always, SealAfter: a.SealAfter.duration()}
}

func showProgress(p insi.BatchProgress) any {
	return object{"name": p.Name, "then": known(p.Then), "state": p.State, "ended": p.Ended,
		"open": p.Open, "succeeded": p.Succeeded, "failed": p.Failed}
}
