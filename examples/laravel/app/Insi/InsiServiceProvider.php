<?php

/*
 * Laravel's queues on INSI. Copy this file into your application; INSI's guide "PHP, Ruby and other
 * languages" has the other steps. Loading the provider also loads the other classes.
 *
 * phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses
 */

declare(strict_types=1);

namespace App\Insi;

use Illuminate\Container\Container;
use Illuminate\Contracts\Queue\ClearableQueue;
use Illuminate\Contracts\Queue\Job as JobContract;
use Illuminate\Contracts\Queue\Queue as QueueContract;
use Illuminate\Foundation\Bootstrap\SetRequestForConsole;
use Illuminate\Http\JsonResponse;
use Illuminate\Http\Request;
use Illuminate\Queue\Attributes\Delay;
use Illuminate\Queue\Connectors\ConnectorInterface;
use Illuminate\Queue\Jobs\Job;
use Illuminate\Queue\ManuallyFailedException;
use Illuminate\Queue\Queue;
use Illuminate\Queue\QueueManager;
use Illuminate\Queue\WorkerOptions;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Route;
use Illuminate\Support\ServiceProvider;
use Illuminate\Support\Str;
use LogicException;
use RuntimeException;
use Throwable;

final class InsiServiceProvider extends ServiceProvider implements ConnectorInterface
{
    public function register(): void
    {
        $this->app->singleton(Insi::class, fn (): Insi => new Insi(
            (string) config('queue.connections.insi.endpoint'),
            (string) config('queue.connections.insi.key'),
        ));
    }

    public function boot(QueueManager $queues): void
    {
        $queues->addConnector('insi', fn (): self => $this);
        // Outside the groups "web" and "api", the route has no session, CSRF check or rate limit.
        Route::post('/insi/jobs', InsiController::class);
    }

    public function connect(array $config): InsiQueue
    {
        return new InsiQueue($config);
    }
}

/** A refused call, or an unavailable cluster. $type is the response's error_type. */
final class InsiException extends RuntimeException
{
    public function __construct(string $message, public readonly ?string $type = null)
    {
        parent::__construct($message);
    }
}

/** Calls of the HTTP API. This class needs only the extension curl, and not Laravel. */
final class Insi
{
    /** @var list<array>|null The calls for the ack of the running job; null outside a job. */
    public ?array $calls = null;

    /** @var list<string> */
    private array $nodes = [];

    public function __construct(string $endpoint, private readonly string $key)
    {
        foreach (explode(',', $endpoint) as $url) {
            if (! preg_match('#^(https?://.+?)(/db/api/v1)?/?$#', trim($url), $match)) {
                throw new InsiException("INSI_ENDPOINT: '$url' is not a URL like http://host:8443");
            }
            $this->nodes[] = $match[1];
        }
        shuffle($this->nodes);
    }

    /** A POST, or a GET if there is no body. A write happens once, however many nodes get it. */
    public function call(string $path, ?array $body = null): array
    {
        $curl = curl_init();
        curl_setopt_array($curl, [CURLOPT_RETURNTRANSFER => true, CURLOPT_PROXY => '']);
        curl_setopt($curl, CURLOPT_HTTPHEADER, [
            "Authorization: Bearer $this->key",
            'Content-Type: application/json',
            'Prefer: handling=strict',
            'Idempotency-Key: ' . bin2hex(random_bytes(16)),
        ]);
        if ($body !== null) {
            curl_setopt($curl, CURLOPT_POSTFIELDS, json_encode($body, JSON_THROW_ON_ERROR));
        }
        $deadline = time() + 20;
        for ($timeout = 2; true; $timeout += 2) {
            foreach ($this->nodes as $node) {
                curl_setopt($curl, CURLOPT_URL, "$node/db/api/v1$path");
                curl_setopt($curl, CURLOPT_TIMEOUT, $timeout);
                $reply = curl_exec($curl);
                $status = $reply === false ? 503 : curl_getinfo($curl, CURLINFO_RESPONSE_CODE);
                if ($status === 200) {
                    return json_decode($reply, true, flags: JSON_THROW_ON_ERROR);
                }
                $problem = $reply === false ? "$node: " . curl_error($curl) : "$status $reply";
                if (! in_array($status, [429, 502, 503, 504], true)) {
                    throw new InsiException($problem, json_decode($reply)->error_type ?? null);
                }
                if (time() > $deadline) {
                    throw new InsiException("INSI is unavailable; outcome unknown: $problem");
                }
                $this->nodes[] = array_shift($this->nodes); // the next call tries this node last
            }
            sleep(1);
        }
    }

    /**
     * Makes a write commit with the ack of the running job, so exactly once. Where there is no ack,
     * as with dispatchSync in a request, it writes at once.
     */
    public function withAck(string $path, array $body): void
    {
        if ($this->calls === null) {
            $this->call($path, $body);
            return;
        }
        json_encode($body, JSON_THROW_ON_ERROR); // fail the job now, rather than its response
        $this->calls[] = ['call' => $path, ...$body];
    }
}

/** Laravel's interfaces have no types, so the parameters that they define must be mixed. */
final class InsiQueue extends Queue implements QueueContract, ClearableQueue
{
    /** The cluster refuses a longer delay, so the route postpones such a job until it is due. */
    public const MAX_DELAY = 30 * 24 * 3600;

    public function __construct(private readonly array $settings)
    {
        $this->dispatchAfterCommit = $settings['after_commit'] ?? false;
    }

    public function push(mixed $job, mixed $data = '', mixed $queue = null): mixed
    {
        return $this->later(null, $job, $data, $queue);
    }

    public function later(mixed $delay, mixed $job, mixed $data = '', mixed $queue = null): mixed
    {
        $payload = $this->createPayload($job, $this->key($queue), $data);
        $push = fn (): string => $this->pushRaw($payload, $queue, ['delay' => $delay]);

        return $this->enqueueUsing($job, $payload, $queue, $delay, $push);
    }

    /** Unlike the inherited method, this keeps the delays of a batch's jobs. */
    public function bulk(mixed $jobs, mixed $data = '', mixed $queue = null): void
    {
        foreach ((array) $jobs as $job) {
            $delay = is_object($job) && class_exists(Delay::class) // Laravel 13
                ? $this->getAttributeValue($job, Delay::class, 'delay')
                : $job->delay ?? null;
            $this->later($delay, $job, $data, $queue);
        }
    }

    public function pushRaw(mixed $payload, mixed $queue = null, array $options = []): string
    {
        $wait = max(0, $this->secondsUntil($options['delay'] ?? 0));
        $push = ['key' => $this->key($queue), 'value' => $payload, 'delay' => $wait];
        if ($wait > self::MAX_DELAY) {
            $push['delay'] = self::MAX_DELAY;
            $push['headers'] = ['due' => (string) (time() + $wait)];
        }
        if (app(Insi::class)->calls !== null) {
            $push['follow_up'] = true; // a full queue must not stop its own workers
        }

        return $this->call($queue, '/queue/push', $push)['job'];
    }

    public function pop(mixed $queue = null): never
    {
        throw new LogicException('Run "insic work --post" instead of "artisan queue:work".');
    }

    public function clear(mixed $queue): int
    {
        $size = $this->size($queue);
        $this->call($queue, '/queue/purge', ['key' => $this->key($queue)]);

        return $size;
    }

    public function size(mixed $queue = null): int
    {
        $counts = $this->counts($queue);

        return $counts['length'] + $counts['delayed'] + $counts['leased'];
    }

    public function pendingSize(mixed $queue = null): int
    {
        return $this->counts($queue)['length'];
    }

    public function delayedSize(mixed $queue = null): int
    {
        return $this->counts($queue)['delayed'];
    }

    public function reservedSize(mixed $queue = null): int
    {
        return $this->counts($queue)['leased'];
    }

    public function creationTimeOfOldestPendingJob(mixed $queue = null): ?int
    {
        $age = $this->counts($queue)['oldest'] ?? null;

        return $age ? time() - (int) $age : null;
    }

    private function counts(mixed $queue): array
    {
        return $this->call($queue, '/queue/length?key=' . urlencode($this->key($queue)));
    }

    /** $queue is a name, an enum, or null for the default. */
    private function key(mixed $queue): string
    {
        $name = ($queue->value ?? $queue->name ?? $queue) ?: $this->settings['queue'] ?? 'default';
        if (method_exists($this, 'resolveQueue')) { // Laravel 13 can forward a queue
            $name = $this->resolveQueue($name);
        }

        return ($this->settings['prefix'] ?? '') . $name;
    }

    /** Creates only a missing queue, so that settings which an operator has changed stay. */
    private function call(mixed $queue, string $path, ?array $body = null): array
    {
        $insi = app(Insi::class);
        try {
            return $insi->call($path, $body);
        } catch (InsiException $error) {
            throw_if($error->type !== 'QUEUE_NOT_FOUND', $error);
        }
        // The queue gets no max_attempts, because Laravel decides when a job has failed.
        $key = $this->key($queue);
        $insi->call('/queue/new', ['key' => $key, 'dead' => "$key.dead"]);

        return $insi->call($path, $body);
    }
}

/** One attempt. It records what Laravel's worker decides, and insic carries that out. */
final class InsiJob extends Job implements JobContract
{
    public ?Throwable $error = null;

    private ?int $delay = null;

    public function __construct(Container $container, string $queue, private array $message)
    {
        $this->container = $container;
        $this->connectionName = 'insi';
        $this->queue = $queue;
    }

    public function getJobId(): string
    {
        return $this->message['job'];
    }

    public function getRawBody(): string
    {
        return $this->message['value'];
    }

    public function attempts(): int
    {
        return $this->message['attempt'];
    }

    public function release(mixed $delay = 0): void
    {
        parent::release($delay);
        $this->delay = min(max(0, $this->secondsUntil($delay)), InsiQueue::MAX_DELAY);
    }

    public function fail(mixed $e = null): void
    {
        $this->error ??= $e ?? new ManuallyFailedException();
        parent::fail($e);
    }

    public function outcome(array $calls): array
    {
        $error = mb_strcut(mb_scrub((string) ($this->error ?? 'released')), 0, 1024);

        return match (true) {
            $this->hasFailed() => ['outcome' => 'fail', 'error' => $error],
            $this->isDeleted() && ! $this->isReleased() => ['outcome' => 'done', 'do' => $calls],
            default => ['outcome' => 'retry', 'error' => $error, 'delay' => $this->delay],
        };
    }
}

/** The route for `insic work --post`. */
final class InsiController
{
    public function __invoke(Request $request, Insi $insi): JsonResponse
    {
        $settings = config('queue.connections.insi');
        $secret = (string) ($settings['secret'] ?? '');
        if ($secret === '') {
            return new JsonResponse('the application has no INSI_POST_SECRET', 401);
        }
        if (! hash_equals($secret, (string) $request->bearerToken())) {
            return new JsonResponse('wrong INSI_POST_SECRET', 401);
        }
        if ($error = $this->databaseError($settings['database'] ?? null)) {
            return new JsonResponse("the database is down: $error", 503, ['Retry-After' => '1']);
        }
        $message = json_decode($request->getContent(), true, flags: JSON_THROW_ON_ERROR);
        if (isset($message['probe'])) {
            return new JsonResponse(['outcome' => 'ready']);
        }
        $wait = min((int) ($message['headers']['due'] ?? 0) - time(), InsiQueue::MAX_DELAY);
        if ($wait > 0) {
            return new JsonResponse(['outcome' => 'postpone', 'delay' => $wait]);
        }

        $job = new InsiJob(app(), Str::after($message['key'], $settings['prefix'] ?? ''), $message);
        $insi->calls = [];
        // Links in mails must lead to APP_URL, and not to the private address of this request.
        (new SetRequestForConsole())->bootstrap(app());
        ob_start(); // what the job prints must not become part of the response
        try {
            $this->process($job, $settings);

            return new JsonResponse($job->outcome($insi->calls));
        } finally {
            $insi->calls = null;
            app()->instance('request', $request);
            if ($printed = ob_get_clean()) {
                info("Job {$job->getJobId()} printed: $printed");
            }
        }
    }

    /** Without this check, a short outage would use up the tries of all waiting jobs. */
    private function databaseError(?string $connection): ?string
    {
        try {
            if ($connection) {
                DB::connection($connection)->selectFromWriteConnection('SELECT 1');
            }

            return null;
        } catch (Throwable $error) {
            return mb_scrub($error->getMessage());
        }
    }

    /** Does what `artisan queue:work` does with one job. */
    private function process(InsiJob $job, array $settings): void
    {
        $options = new WorkerOptions();
        $options->maxTries = $settings['tries'] ?? $options->maxTries;
        $options->backoff = $settings['backoff'] ?? $options->backoff;
        set_time_limit((int) ($job->timeout() ?? $options->timeout));
        $worker = app('queue.worker')->setCache(app('cache.store'));
        try {
            $worker->process('insi', $job, $options);
        } catch (Throwable $error) {
            $job->error ??= $error;
            report($error);
        }
        if ($job->hasFailed()) {
            rescue(fn (): mixed => app('queue.failer')
                ->log('insi', $job->getQueue(), $job->getRawBody(), $job->error));
        }
    }
}
