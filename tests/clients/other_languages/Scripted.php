<?php

declare(strict_types=1);

namespace App\Jobs;

use App\Insi\Insi;
use Illuminate\Bus\Queueable;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Foundation\Bus\Dispatchable;
use Illuminate\Queue\InteractsWithQueue;
use RuntimeException;
use Throwable;

/** Each try takes the next step. shop:ran lists all tries, and shop:acked those that commit. */
final class Scripted implements ShouldQueue
{
    use Dispatchable;
    use InteractsWithQueue;
    use Queueable;

    public function __construct(
        public array $steps,
        public ?int $tries = null,
        public ?array $backoff = null,
        public ?int $maxExceptions = null,
        public ?int $retryUntil = null,
        public ?int $timeout = null,
    ) {
    }

    public function handle(Insi $insi): void
    {
        $step = $this->steps[$this->attempts() - 1] ?? end($this->steps);
        $insi->call('/append', ['key' => 'shop:ran', 'value' => "$step "]);
        $insi->withAck('/append', ['key' => 'shop:acked', 'value' => "$step "]);
        while ($step === 'spin') {
            continue;
        }
        while ($step === 'wait' && ! file_exists(base_path('continue'))) {
            usleep(100_000);
        }
        match ($step) {
            'throw' => throw new RuntimeException("broken \xFF" . str_repeat('é', 2000)),
            'fail' => $this->fail(new RuntimeException('hopeless')),
            'release' => $this->release(now()->addHour()),
            'die' => die('no database'),
            'crash' => posix_kill(getmypid(), 9),
            'down' => rename(base_path('down'), storage_path('framework/down')),
            // Without the folder, a process that has cached the path would create a new database.
            'outage' => rename($path = base_path('shop.sqlite'), base_path('away')) && mkdir($path),
            'print' => print('working'),
            'link' => BillOrder::dispatch(url('/orders')),
            'push' => BillOrder::dispatch('next'),
            'ok', 'wait' => null,
        };
    }

    public function failed(Throwable $error): void
    {
        $name = class_basename($error);
        app(Insi::class)->call('/append', ['key' => 'shop:failed', 'value' => "$name "]);
    }
}
