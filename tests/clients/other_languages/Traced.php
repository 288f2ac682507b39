<?php

declare(strict_types=1);

namespace App\Jobs;

use DomainException;
use Illuminate\Bus\Batchable;
use Illuminate\Bus\Queueable;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Queue\InteractsWithQueue;
use Illuminate\Support\Facades\Artisan;
use Illuminate\Support\Str;
use Throwable;

/** A job for any driver. Each try takes the next step, whose actions are joined by "+". */
class Traced implements ShouldQueue
{
    use Batchable;
    use InteractsWithQueue;
    use Queueable;

    public function __construct(
        public string $name,
        public array $steps = ['ok'],
        public ?int $tries = null,
        public ?int $maxExceptions = null,
        public ?int $retryUntil = null,
        public ?int $timeout = null,
        public bool $failOnTimeout = false,
        public int $backoff = 0,
    ) {
    }

    public static function note(string $text): void
    {
        file_put_contents(base_path('trace'), "$text ", FILE_APPEND);
    }

    public function handle(): void
    {
        self::note($this->name . $this->attempts());
        $step = $this->steps[$this->attempts() - 1] ?? end($this->steps);
        foreach (explode('+', $step) as $action) {
            match ($action) {
                'ok' => null,
                'throw' => throw new DomainException('no such plan'),
                'fail' => $this->fail(),
                'release' => $this->release(),
                'delete' => $this->delete(),
                'crash' => posix_kill(getmypid(), SIGKILL),
                'hang' => sleep(600),
                'outlast' => sleep(3), // retry_after is 1, and Redis counts whole seconds
                'work' => passthru('php artisan queue:work --once'),
                'dispatch' => dispatch(new self("$this->name.next")),
                'restart' => Artisan::call('queue:restart'),
                'term' => posix_kill(getmypid(), SIGTERM),
                'flush' => ob_start() && ob_end_flush() && print('working'),
                'id' => self::note(is_file("id-{$this->job->getJobId()}") ? 'same' : 'other'),
                'console' => self::note(app()->runningInConsole() ? 'console' : 'web'),
                'folder' => self::note(getcwd() === base_path() ? 'base' : getcwd()),
                'place' => self::note($this->job->getQueue()),
            };
        }
    }

    public function failed(?Throwable $error): void
    {
        self::note("$this->name:" . Str::before(class_basename($error ?? 'none'), 'Exception'));
        if ($this->name === 'fatal') {
            exit(1);
        }
    }
}
