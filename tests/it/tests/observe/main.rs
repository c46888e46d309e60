//! Labs of status, logs, alerts, metrics, traces and the dashboard.

mod alerts;
mod dashboard;
mod dashboard_domain;
mod disk;
mod events;
mod followed_logs;
mod kept_logs;
mod logs_and_stats;
mod monitoring;
mod night;
mod tables;
mod traces;
mod unready_replicas;
mod why;
