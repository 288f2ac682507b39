<?php

// php programs.php NAME runs a program on the default connection. Jobs write the file "trace".

declare(strict_types=1);

use App\Jobs\Traced;
use Illuminate\Contracts\Console\Kernel;
use Illuminate\Queue\Middleware\WithoutOverlapping;
use Illuminate\Support\Facades\{Artisan, Bus, Cache, DB, Queue};

(require 'bootstrap/app.php')->make(Kernel::class)->bootstrap();
set_exception_handler(null);

$worker = fn (string $flags = '') => passthru("exec php artisan queue:work --sleep=0 $flags");
// Like a supervisor, this starts another worker after a crash.
$drain = function (string $flags = '') use ($worker): void {
    while (Queue::size() + Queue::size('high') > 0) {
        $worker("--stop-when-empty --queue=high,default $flags");
    }
};
$push = fn (mixed ...$arguments): mixed => Queue::push(new Traced(...$arguments));
$size = fn () => Traced::note('size=' . Queue::size());

$programs = [
    'context' => fn () => $push('a', ['console+folder+place+flush']),
    'tries' => function () use ($push, $drain): void {
        $push('a', ['throw']);
        $push('b', ['throw'], tries: 3);
        $push('c', ['release', 'throw'], tries: 9, maxExceptions: 2);
        $drain('--tries=2');
    },
    'retries go to the end' => function () use ($push): void {
        $push('a', ['throw', 'release', 'ok'], retryUntil: time() + 3600);
        $push('b');
    },
    'too late' => fn () => $push('a', retryUntil: time() - 5),
    'delay and backoff' => function (): void {
        dispatch(new Traced('a', ['throw', 'ok'], tries: 2, backoff: 1))->delay(1);
    },
    'one id' => function (): void {
        $job = new Traced('a', ['id+throw', 'id+crash', 'id'], tries: 3);
        touch('id-' . Queue::push($job->beforeCommit()));
    },
    'a crashed job goes to the end' => function () use ($push): void {
        $push('a', ['crash', 'ok'], tries: 2);
        $push('b', ['outlast']);
        $push('c');
    },
    'crashes use tries' => fn () => $push('a', ['crash'], tries: 2),
    'timeout' => fn () => $push('a', ['hang'], tries: 2, timeout: 1),
    'fail on timeout' => fn () => $push('a', ['hang'], tries: 2, timeout: 1, failOnTimeout: true),
    'longer than retry_after' => fn () => $push('a', ['outlast+work'], tries: 1),
    'a crash after delete' => fn () => $push('a', ['delete+crash'], tries: 2),
    'a crash in failed' => fn () => $push('fatal', ['throw']),
    'two queues' => function () use ($push): void {
        $push('a', ['place']);
        dispatch(new Traced('b', ['throw', 'place'], tries: 2))->onQueue('high');
    },
    'chain' => function (): void {
        $jobs = [new Traced('a', ['release', 'ok'], 2), new Traced('b', ['throw'])];
        Bus::chain([...$jobs, new Traced('c')])->catch(fn () => Traced::note('catch'))->dispatch();
    },
    'batch' => function (): void {
        $jobs = [new Traced('a', ['throw', 'ok'], 2), new Traced('b', ['throw'])];
        Bus::batch([...$jobs, new Traced('c')])
            ->allowFailures()
            ->finally(fn ($batch) => Traced::note("failures=$batch->failedJobs"))
            ->dispatch();
    },
    'closure' => function (): void {
        dispatch(fn () => Traced::note('closure'));
    },
    'overlap' => function () use ($worker): void {
        $job = (new Traced('a', tries: 2))->through([new WithoutOverlapping('k')]);
        $lock = Cache::lock((new WithoutOverlapping('k'))->getLockKey($job));
        $lock->get();
        dispatch($job);
        $worker('--once');
        $lock->release();
    },
    'after commit' => function (): void {
        foreach (['rollBack', 'commit'] as $end) {
            DB::beginTransaction();
            dispatch(new Traced($end));
            Traced::note('size=' . Queue::size());
            DB::$end();
        }
    },
    'queue:retry' => function () use ($push, $drain): void {
        $push('a', ['throw'], tries: 2);
        $drain();
        Artisan::call('queue:retry all');
    },
    'queue:clear' => function () use ($push, $size): void {
        $push('a');
        Queue::later(600, new Traced('b'));
        $size();
        Artisan::call('queue:clear --force');
        $size();
    },
    'queue:restart and SIGTERM' => function () use ($push, $worker, $size): void {
        foreach (['restart', 'term'] as $step) {
            $push('a', [$step]);
            $push('b');
            $worker();
            $size();
        }
    },
    'maintenance' => function () use ($push, $worker, $size): void {
        $push('a');
        Artisan::call('down');
        $worker('--once');
        $size();
        Artisan::call('up');
    },
    'inspection' => function () use ($push, $worker): void {
        $push('a', ['throw'], tries: 2, backoff: 600);
        $worker('--once');
        $push('b');
        Queue::pushOn('high', new Traced('c'));
        Queue::pop('high');
        foreach (['Pending', 'Delayed', 'Reserved'] as $state) {
            foreach ([Queue::{"{$state}Jobs"}(), Queue::{"all{$state}Jobs"}()] as $jobs) {
                $found = $jobs->map(fn ($job) => "$job->queue:$job->attempts");
                Traced::note($found->join(',') ?: '-');
            }
            Traced::note(Queue::{"total{$state}Size"}() . '/' . Queue::totalSize());
        }
        exit;
    },
    'drawn' => function (): void {
        foreach (json_decode(file_get_contents('drawn.json'), true) as [$queue, $chain]) {
            $jobs = array_map(fn (array $arguments) => new Traced(...$arguments), $chain);
            Bus::chain($jobs)->onQueue($queue)->dispatch();
        }
    },
];
$programs[$argv[1]]();
$drain();
Traced::note('failed=' . DB::table('failed_jobs')->count());
