<?php

declare(strict_types=1);

return [
    'default' => 'insi',
    'connections' => [
        'sync' => ['driver' => 'sync'],
        'insi' => [
            'driver' => 'insi',
            'endpoint' => env('INSI_ENDPOINT'),
            'key' => env('INSI_API_KEY'),
            'prefix' => 'shop:',
            'queue' => 'default',
            'retry_after' => 90,
            'after_commit' => true,
        ],
    ],
    // This example has no database. In your application, keep the table failed_jobs.
    'failed' => ['driver' => 'null'],
];
