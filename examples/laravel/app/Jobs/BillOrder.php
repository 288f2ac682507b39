<?php

declare(strict_types=1);

namespace App\Jobs;

use App\Insi\Insi;
use Illuminate\Bus\Queueable;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Foundation\Bus\Dispatchable;

/** Records an order and announces it, exactly once. */
final class BillOrder implements ShouldQueue
{
    use Dispatchable;
    use Queueable;

    public function __construct(public string $order)
    {
    }

    public function handle(Insi $insi): void
    {
        $insi->withAck('/append', ['key' => 'shop:billed', 'value' => "$this->order "]);
        $insi->withAck('/events', ['topic' => 'shop:billed', 'data' => $this->order]);
    }
}
