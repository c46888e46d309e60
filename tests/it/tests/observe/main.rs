//! Labs of status, logs, alerts, metrics, traces and the dashboard.

mod alerts;
mod dashboard;
mod dashboard_domain;
mod events;
mod disk;
mod followed_logs;
mod kept_logs;
mod logs_and_stats;
mod monitoring;
mod tables;
mod traces;
mod unready_replicas;
mod why;
