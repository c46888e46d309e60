CREATE TABLE visits (
    worker text NOT NULL,
    at timestamptz NOT NULL DEFAULT now()
);
