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

/**
 * Each try takes the next step. shop:ran lists all tries. shop:acked has the writes that commit
 * from before the step, and shop:late those from after it.
 */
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
        if ($step === 'own-client') {
            $insi = new Insi(env('INSI_ENDPOINT'), env('INSI_API_KEY'));
        } elseif ($step === 'delete-first') {
            $this->delete();
        }
        $insi->call('/append', ['key' => 'shop:ran', 'value' => "$step "]);
        $insi->withAck('/append', ['key' => 'shop:acked', 'value' => "$step "]);
        while ($step === 'spin') {
            continue;
        }
        while (str_starts_with($step, 'wait') && ! file_exists(base_path('continue'))) {
            usleep(100_000);
        }
        match ($step) {
            'throw' => throw new RuntimeException("broken \xFF" . str_repeat('é', 2000)),
            'fail' => $this->fail(new RuntimeException('hopeless')),
            'release' => $this->release(now()->addHour()),
            'die' => die('no database'),
            'delete', 'wait-delete' => $this->delete(),
            'refused' => $insi->withAck('/set', ['key' => 'not ours', 'value' => '']),
            'print' => print('working'),
            'link' => BillOrder::dispatch(url('/orders')),
            'push' => BillOrder::dispatch('next'),
            'ok', 'wait', 'own-client', 'delete-first' => null,
        };
        $insi->withAck('/append', ['key' => 'shop:late', 'value' => "$step "]);
    }

    public function failed(Throwable $error): void
    {
        $name = class_basename($error);
        app(Insi::class)->withAck('/append', ['key' => 'shop:failed', 'value' => "$name "]);
    }
}
